package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"time"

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
	all, err := listFor(ctx, from, request.Moment)
	if err != nil {
		return Restored{}, err
	}
	all, d, err := choose(ctx, from, all, request.Moment)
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
	r.result = Restored{Folder: d.label(), OldClusterName: d.cluster, ClusterName: cmp.Or(r.ClusterName, d.cluster)}
	r.result.ClusterID, err = backup.CreateNode(r.DataDir, r.Name, r.result.ClusterName, func(s *store.Store) error {
		if err := r.fill(ctx, s); err != nil {
			return err
		}
		origin := all.seenBy(d, r.result.Entry)
		origin.IsNewUndo = r.UntilEntry != 0 || !r.Until.IsZero()
		return Progress{Origin: origin}.saveIn(r.DataDir)
	})
	later := all.where(func(other *folder) bool { return other.begun.After(d.begun) })
	wrongClock := append(catalog{d}, later...).whyClockMisleads(r.Moment)
	if err != nil && wrongClock != "" {
		err = fmt.Errorf("%w; %s", err, wrongClock)
	}
	if err != nil {
		return Restored{}, err
	}
	if wrongClock != "" {
		r.warn("%s", wrongClock)
	}
	r.warnOfFolder(d)
	r.warnOfLater(later)
	r.warnOfRunning(all)
	return r.result, nil
}

// listFor only lists other clusters' folders if it must, because they may be many, or unreadable.
func listFor(ctx context.Context, p place.Place, m Moment) (catalog, error) {
	named, err := readCatalog(ctx, p, escapeName(m.ClusterName))
	if err != nil {
		return nil, err
	}
	if _, err := named.toExamine(m); err != nil {
		return readCatalog(ctx, p, "")
	}
	if m.ClusterName != "" || m.Folder != "" {
		return named, nil
	}
	// The cluster may have got a name since. It could read its new folder then.
	all, err := readCatalog(ctx, p, "")
	if errors.Is(err, fs.ErrPermission) {
		return named, nil
	}
	return all, err
}

// choose returns the folders of the moment's cluster, and the folder to restore.
func choose(ctx context.Context, from *watched, all catalog, m Moment) (catalog, *folder, error) {
	named, err := all.toExamine(m)
	if err != nil {
		return nil, nil, err
	}
	e := examiner{place: from}
	if err := e.examine(ctx, named); err != nil {
		return nil, nil, err
	}
	d, err := named.toRestore(m)
	return named, d, err
}

func (r *restore) warnOfFolder(d *folder) {
	if d.unexamined != nil {
		r.warn("the folder couldn't be checked for a second history: %v", d.unexamined)
	}
	if r.result.Entry == r.last.index && r.result.At.Before(r.Until) {
		r.warn("the backups end at %s, before --until; either nothing happened after that, or it wasn't copied",
			r.result.At.Format(time.RFC3339Nano))
	}
}

// warnOfRunning names the replaced logs that have kept running with more events. The place doesn't show whether
// people have forgotten such a cluster, or still use it.
func (r *restore) warnOfRunning(all catalog) {
	if r.Folder != "" || r.result.Entry != r.last.index {
		return
	}
	for _, d := range all.where((*folder).isReplaced) {
		if through, _ := d.replacedThrough(); d.end().index > through && d.end().position > r.result.Position {
			r.warn("the log in the folder %s has kept running after a restore replaced it, and ends at position %d; "+
				"if that's the log that you use, restore it with --log %[1]s", d.name(), d.end().position)
		}
	}
}

// warnOfLater names the later folders. Their changes aren't listed, because they belong to another history, in
// which a position may have another event.
func (r *restore) warnOfLater(later catalog) {
	for _, d := range later.histories() {
		if len(d.fulls) == 0 {
			r.warn("the later folder %s has no full backup, so its changes can't be restored", d.name())
			continue
		}
		r.warn("a later folder may have more erasures and revoked tokens; to list those that it still has, restore into "+
			"another directory with --log %s --until-entry %d", d.label(), d.fulls[0].end.index)
	}
}
