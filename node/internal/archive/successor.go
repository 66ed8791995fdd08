package archive

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"
)

// A log waits for these times before it starts: for the file of its successor, and for a listing if it needs one.
const (
	successorTimeout = 5 * time.Second
	listingTimeout   = time.Minute
)

// Successor is a log that has taken another log's place, and has stored events since. Its file is never deleted,
// because the other log's disk can return at any time.
type Successor struct {
	Log uuid.UUID `json:"log"`
	// Shared is the last position that both logs have in common, or 0 if that's unknown.
	Shared uint64 `json:"shared"`
	// Changes has, for each log, the entry up to which nobody needs to repeat its manual changes.
	Changes map[uuid.UUID]uint64 `json:"changes,omitempty"`
}

// FindSuccessor returns the log that continues instead of this one, or nil. Call it on the leader of a log that
// doesn't accept events yet.
func (c *Copier) FindSuccessor(ctx context.Context) (*Successor, error) {
	log := c.config.Log
	_, position, _ := log.State()
	c.state.update(func(p *Progress) { p.StartedAt = position })
	own := ownLog{Lineage: log.Lineage(), parted: log.Parted(), known: c.state.progress(), overruled: log.Overruled()}
	s, err := c.readSuccessor(ctx, own.Lineage)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	// A file that names this log or an ancestor is for an ancestor with the same short id.
	hasSuccessor := err == nil && !slices.Contains(own.Lineage, s.Log) && s.Log != own.overruled
	if !hasSuccessor && !own.isUnusedAt(position) {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, listingTimeout)
	defer cancel()
	all, err := readCatalog(ctx, c.place, escapeName(c.config.ClusterName))
	if err != nil {
		return nil, err
	}
	e := examiner{place: c.place}
	if err := e.examine(ctx, all); err != nil {
		return nil, err
	}
	own.known.Origin = c.state.noteFirstStart(all)
	if hasSuccessor && all.supersedes(own.Lineage) {
		return &s, nil
	}
	if d := all.toYield(own, position); d != nil {
		return c.describeSuccessor(ctx, own, d)
	}
	return nil, nil
}

// describeSuccessor describes the log in a folder that has a full backup.
func (c *Copier) describeSuccessor(ctx context.Context, own ownLog, d *folder) (*Successor, error) {
	if i := slices.IndexFunc(own.Lineage, func(id uuid.UUID) bool { return shortID(id) == d.log }); i >= 0 {
		inherited := maps.Clone(c.config.Log.LastManualChanges())
		maps.DeleteFunc(inherited, func(log uuid.UUID, _ uint64) bool { return slices.Contains(own.Lineage[i+1:], log) })
		return &Successor{Log: own.Lineage[i], Shared: own.parted[i], Changes: inherited}, nil
	}
	var s Successor // the folder's name only has the beginning of the id
	err := c.place.stream(ctx, d.pathOf(d.fulls[len(d.fulls)-1]), func(content io.Reader) (err error) {
		s.Log, err = c.config.IdentifyFull(content)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("the folder %s has newer events, but its log can't be identified: %w", d.name(), err)
	}
	return &s, nil
}

func (c *Copier) readSuccessor(ctx context.Context, of Lineage) (s Successor, err error) {
	ctx, cancel := context.WithTimeout(ctx, successorTimeout)
	defer cancel()
	path := successorPath(c.config.ClusterName, of.family(), of.log())
	if _, err := c.place.Stat(ctx, path); err != nil { // a download would keep retrying
		return s, err
	}
	var text bytes.Buffer
	if err := c.place.download(ctx, path, &text); err != nil {
		return s, err
	}
	if err := json.Unmarshal(text.Bytes(), &s); err != nil || s.Log == uuid.Nil {
		return s, fmt.Errorf("the file %s is corrupted", path)
	}
	return s, nil
}

// succeed must be called before the events up to a position count as copied.
func (w *writer) succeed(ctx context.Context, position uint64) error {
	if len(w.predecessors) == 0 || !w.hasOwnEvents(position) {
		return nil
	}
	for len(w.predecessors) > 0 {
		p := w.predecessors[0]
		s := Successor{Log: w.lineage[len(w.lineage)-1], Shared: p.shared, Changes: w.settledChanges()}
		text, _ := json.Marshal(s) // it has only ids and numbers
		err := w.place.Put(ctx, p.path, bytes.NewReader(text), int64(len(text)))
		if err != nil && !p.hasOther { // some buckets allow no overwriting
			return fmt.Errorf("record that this log continues instead of an earlier one: %w", err)
		}
		w.predecessors = w.predecessors[1:]
	}
	return nil
}

// settledChanges returns [Successor.Changes], which include a mistake that the restore has left out on purpose.
func (w *writer) settledChanges() map[uuid.UUID]uint64 {
	settled := make(map[uuid.UUID]uint64)
	maps.Copy(settled, w.Log.LastManualChanges())
	parent := w.lineage[len(w.lineage)-2]
	for folder, entry := range w.state.progress().SeenEntries {
		if strings.HasSuffix(folder, shortID(parent)) {
			settled[parent] = max(settled[parent], entry)
		}
	}
	return settled
}

// hasOwnEvents reports whether a restored or recovered log has stored an event by a position.
func (w *writer) hasOwnEvents(position uint64) bool {
	parted := w.Log.Parted()
	return len(parted) > 0 && position > parted[len(parted)-1]
}
