package archive

import (
	"context"
	"slices"
	"time"

	"github.com/oncelog/oncelog/node/place"
)

// Folder describes the backups of one history.
type Folder struct {
	Name        string `json:"name"`
	ClusterName string `json:"cluster_name"`
	// Current is set unless another folder has taken this one's place.
	Current     bool  `json:"current"`
	FullBackups int   `json:"full_backups"`
	Segments    int   `json:"segments"`
	Bytes       int64 `json:"bytes"`
	// Ranges are what can be restored, oldest first. Entries are missing between two ranges.
	Ranges []Range `json:"ranges"`
	// LastEntry is after the last range if the newest files follow a gap.
	LastEntry uint64 `json:"last_entry"`
}

// Range is a run of entries, each of which can be restored.
type Range struct {
	From    Point `json:"from"`
	Through Point `json:"through"`
}

// Point is an entry of the Raft log, with the position of the last event by then, and its time.
type Point struct {
	Entry    uint64    `json:"entry"`
	Position uint64    `json:"position"`
	At       time.Time `json:"at"`
}

// Inspect describes a place's folders, oldest first. A forked folder appears once for each branch.
func Inspect(ctx context.Context, p place.Place) ([]Folder, error) {
	all, err := readCatalog(ctx, watch(p), "")
	if err != nil {
		return nil, err
	}
	all = all.where((*folder).isUsed)
	if len(all) == 0 {
		return nil, explainEmpty(ctx, watch(p))
	}
	e := examiner{place: watch(p)}
	if err := e.examine(ctx, all); err != nil {
		return nil, err
	}
	current := make(map[string]catalog)
	histories := all.histories()
	folders := make([]Folder, len(histories))
	for i, d := range histories {
		if current[d.cluster] == nil {
			current[d.cluster] = all.named(d.cluster).current().histories()
		}
		folders[i] = Folder{
			Name: d.label(), ClusterName: d.cluster, Current: slices.Contains(current[d.cluster], d),
			FullBackups: len(d.fulls), Segments: len(d.segments), Ranges: d.intact(nil).ranges(), LastEntry: d.end().index,
		}
		for _, f := range slices.Concat(d.fulls, d.segments) {
			folders[i].Bytes += f.size
		}
	}
	return folders, nil
}

func (d *folder) ranges() []Range {
	ranges := []Range{}
	for _, full := range d.fulls {
		if n := len(ranges); n == 0 || full.end.index > ranges[n-1].Through.Entry {
			ranges = append(ranges, Range{From: d.moment(full.end), Through: d.moment(d.reach(full).end)})
		}
	}
	return ranges
}

func (d *folder) moment(p point) Point {
	at := time.Unix(0, p.time)
	if p.time == 0 { // no entry has had a time yet
		at = d.begun
	}
	return Point{Entry: p.index, Position: p.position, At: at.UTC()}
}
