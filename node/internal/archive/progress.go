package archive

import (
	"encoding/json"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/google/uuid"

	"github.com/oncelog/oncelog/internal/durable"
)

// Progress is how far the cluster has copied its log. Followers learn it from the leader. Its maps and slices
// are never modified.
type Progress struct {
	Place string `json:"place"`
	// Folder is "" until the cluster has used the place.
	Folder      string `json:"folder,omitempty"`
	ClusterName string `json:"cluster_name,omitempty"`
	// Written is the last entry that a leader has tried to write there.
	Written uint64 `json:"written"`
	// Needed is the last entry before the next segment, or 0. The Raft log should keep it, because
	// the next leader compares it with the folder.
	Needed uint64 `json:"needed"`
	// Copied is the last copied entry, and Position the last event by then.
	Copied   uint64 `json:"copied"`
	Position uint64 `json:"position"`
	// StartedAt is the last event from before the log's latest start.
	StartedAt uint64 `json:"started_at,omitempty"`
	// KeptFrom is the oldest copied entry that should stay restorable. It's 0 if oncelog deletes nothing,
	// because the place may then expire old files itself.
	KeptFrom uint64 `json:"kept_from,omitempty"`
	// Elsewhere has Written for each folder that the log has used in other places.
	Elsewhere map[string]uint64 `json:"elsewhere,omitempty"`
	Origin

	Verified Verified `json:"verified,omitzero"`
	// Damaged names the folder's files that have failed a verification.
	Damaged []string `json:"damaged,omitempty"`
	Loss    Loss     `json:"loss,omitzero"`
}

// Origin is what the log's restore has found in the place. It's empty for other logs.
type Origin struct {
	// Restored is the last entry from the old log.
	Restored uint64 `json:"restored,omitempty"`
	// Seen and SeenEntries have the last position and the last entry of each folder that the log may replace. Version
	// 0.6.0 only wrote Seen.
	Seen        map[string]uint64 `json:"seen,omitempty"`
	SeenEntries map[string]uint64 `json:"seen_entries,omitempty"`
	// IsNewUndo is set from the restore of an earlier moment until the log's first start. See rules_undo.go.
	IsNewUndo bool `json:"new_undo,omitempty"`
	// Late has the end, at that start, of each folder that had got more events since the restore.
	Late map[string]Point `json:"late,omitempty"`
	// LeftOut has the position through which each log's events were left out on purpose, by the log's short id.
	LeftOut map[string]uint64 `json:"left_out,omitempty"`
}

// Verified is when a leader has last read the folder's segments and its full backup.
type Verified struct {
	Segments time.Time `json:"segments,omitzero"`
	Full     time.Time `json:"full,omitzero"`
	// Through is the last entry of those segments.
	Through uint64 `json:"through,omitempty"`
}

// Loss is the last time that the place has lost or damaged a file.
type Loss struct {
	What string    `json:"what"`
	At   time.Time `json:"at"`
	// NeedsFull is set until a full backup that has begun afterwards is stored.
	NeedsFull bool `json:"needs_full,omitempty"`
}

// progressFile keeps a node's [Progress] through a restart. It's ignored if it's unreadable.
const progressFile = "backup.json"

func (p Progress) saveIn(dir string) error {
	text, err := json.Marshal(p)
	if err != nil {
		return err
	}
	return durable.ReplaceFile(filepath.Join(dir, progressFile), text)
}

func loadProgress(dir, place string) Progress {
	var saved Progress
	text, _ := os.ReadFile(filepath.Join(dir, progressFile))
	if err := json.Unmarshal(text, &saved); err != nil {
		return Progress{Place: place}
	}
	if saved.Place == place {
		return saved
	}
	// The place may be a copy of the one before, or the same place under another name.
	return Progress{Place: place, Origin: saved.Origin, Elsewhere: saved.Elsewhere}.remembering(saved)
}

// remembering adds the log's progress in another place.
func (p Progress) remembering(other Progress) Progress {
	if other.Written <= p.Elsewhere[other.Folder] {
		return p
	}
	elsewhere := make(map[string]uint64)
	maps.Copy(elsewhere, p.Elsewhere)
	elsewhere[other.Folder] = other.Written
	p.Elsewhere = elsewhere
	return p
}

// in returns the progress of a log that changes to a folder.
func (p Progress) in(d *folder) Progress {
	if p.Folder == d.name() {
		return p
	}
	return Progress{
		Place: p.Place, Folder: d.name(), ClusterName: d.cluster, Origin: p.Origin, Elsewhere: p.Elsewhere, Loss: p.Loss,
	}
}

func (p Progress) isOf(log uuid.UUID) bool { return strings.HasSuffix(p.Folder, shortID(log)) }
