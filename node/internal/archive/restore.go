package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/oncelog/oncelog/node/backup"
	"github.com/oncelog/oncelog/node/place"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// Request describes a restore.
type Request struct {
	From place.Place
	Moment
	// DataDir and Name are those of the new node.
	DataDir, Name string
	// SingleNode rejects the state of a cluster with several members, which may still be running.
	SingleNode bool
	// Progress, if set, is called often, with what the restore is doing and how much of that is done.
	Progress func(step string, done, total uint64)
}

// Restore creates the first node of a new cluster, with exactly the state that the old cluster had at one
// entry. After an error or a crash, it can be repeated with the same directory.
func Restore(ctx context.Context, request Request) (Restored, error) {
	from := watch(request.From)
	all, err := readCatalog(ctx, from, "")
	if err != nil {
		return Restored{}, err
	}
	d, err := all.toRestore(request.Moment)
	if errors.Is(err, ErrNoBackups) {
		return Restored{}, explainEmpty(ctx, from)
	}
	if err != nil {
		return Restored{}, fmt.Errorf("%s: %w", from, err)
	}
	r := &restore{Request: request, source: source{place: from, folder: d}, last: d.end()}
	if r.Progress == nil {
		r.Progress = func(string, uint64, uint64) {}
	}
	r.result = Restored{Folder: d.name(), OldClusterName: d.cluster, ClusterName: cmp.Or(r.ClusterName, d.cluster)}
	r.result.ClusterID, err = backup.CreateNode(r.DataDir, r.Name, r.result.ClusterName, func(s *store.Store) error {
		if err := r.fill(ctx, s); err != nil {
			return err
		}
		return Progress{Seen: all.positions()}.saveIn(r.DataDir)
	})
	if err != nil {
		return Restored{}, err
	}
	r.warnOfLater(all.named(d.cluster).where(func(other *folder) bool { return other.begun.After(d.begun) }))
	return r.result, nil
}

// warnOfLater names the later folders. Their changes aren't listed, because they belong to another history, in
// which a position may have another event.
func (r *restore) warnOfLater(later catalog) {
	for _, d := range later {
		if len(d.fulls) == 0 {
			r.warn("the later folder %s has no full backup, so its changes can't be restored", d.name())
			continue
		}
		r.warn("a later folder may have more erasures and revoked tokens; to list those that it still has, restore into "+
			"another directory with --log %s --until-entry %d", d.name(), d.fulls[0].end.index)
	}
}
