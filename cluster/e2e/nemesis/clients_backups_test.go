package nemesis

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/poll"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/sleep"
	"github.com/oncelog/oncelog/node"
	"github.com/oncelog/oncelog/node/place"
)

// restores breaks the place of the backups, and restores from it, while the nemesis breaks the cluster. The
// place must have all that was reported as copied, and a restore must give the digest that a node had at the
// same entry.
type restores struct {
	*workload
	random *rand.Rand
	place  place.Place
	// breakPlace keeps the place broken until ctx ends.
	breakPlace func(ctx context.Context) error

	outages, compared, inGaps int
}

// configure gives the nodes the place. That is a directory, unless useBucket was called.
func (r *restores) configure(t *testing.T, c *cluster.Cluster) {
	if r.place == nil {
		r.useDirectory(t)
	}
	for _, n := range c.Nodes() {
		rig.Spec(n).BackupTo, rig.Spec(n).BackupEvery = r.place, 500*time.Millisecond
	}
}

// useDirectory makes the place a link, which points to an empty directory while the mount is gone.
func (r *restores) useDirectory(t *testing.T) {
	link, mounted, unmounted := filepath.Join(r.dir, "place"), filepath.Join(r.dir, "mounted"), t.TempDir()
	pointTo := func(dir string) error { return errors.Join(os.RemoveAll(link), os.Symlink(dir, link)) }
	require.NoError(t, os.Mkdir(mounted, 0o700))
	require.NoError(t, pointTo(mounted))
	r.place = place.Directory(link)
	r.breakPlace = func(ctx context.Context) error {
		if err := pointTo(unmounted); err != nil {
			return err
		}
		<-ctx.Done()
		if files, _ := os.ReadDir(unmounted); len(files) > 0 {
			// Without the place, purges would wait for the backup, and another check would fail first.
			return errors.Join(fmt.Errorf("a node has written %s while the place wasn't mounted", files[0].Name()), pointTo(mounted))
		}
		return pointTo(mounted)
	}
}

func (r *restores) run(ctx context.Context) {
	for sleep.For(ctx, rig.Between(r.random, 0, r.traffic.size.restorePause)) {
		begun := time.Now()
		if err := r.round(ctx); err != nil {
			r.traffic.fault(err)
			return
		}
		sleep.For(ctx, time.Since(begun)/2) // restores take longer as the log grows
	}
}

func (r *restores) round(ctx context.Context) error {
	moment, log, ok := momentOf(ctx, r.anyNode())
	if !ok {
		return nil
	}
	if r.compared > 0 && r.random.IntN(2) == 0 {
		length := rig.Between(r.random, 0, 4*time.Second)
		r.note("break the place of the backups for %s", length)
		broken, mend := context.WithTimeout(ctx, length)
		defer mend()
		r.outages++
		if err := r.breakPlace(broken); err != nil {
			return err
		}
	}
	for sleep.For(ctx, 100*time.Millisecond) {
		b, reportedLog := r.reported(ctx)
		// The nemesis also restores and recovers nodes. Their new log has other entries with the same indexes.
		if reportedLog != "" && reportedLog != log {
			return nil
		}
		if b.CopiedEntry >= max(moment.AppliedIndex, 1) {
			return r.compare(context.WithoutCancel(ctx), b, moment)
		}
	}
	return nil
}

func (r *restores) anyNode() *cluster.Node { return oneOf(r.random, startedNodes(r.cluster)...) }

// momentOf returns a node's state and the id of its log. ok is false if the node is down, or is being replaced.
func momentOf(ctx context.Context, n *cluster.Node) (moment oncelog.Stats, log string, ok bool) {
	ctx, cancel := context.WithTimeout(ctx, poll.AskTimeout)
	defer cancel()
	run := n.Runs()
	view, err := n.Client().Cluster(ctx)
	if err != nil {
		return moment, "", false
	}
	moment, err = n.Client().Stats(ctx, oncelog.Stale)
	// Another run may have another log, so both answers must come from the same one.
	return moment, view.ID, err == nil && n.Runs() == run
}

// reported returns what a random node says about the backups, and the id of its log.
func (r *restores) reported(ctx context.Context) (_ oncelog.BackupStatus, log string) {
	ctx, cancel := context.WithTimeout(ctx, poll.AskTimeout)
	defer cancel()
	view, err := r.anyNode().Client().Cluster(ctx)
	if err != nil || view.Backup == nil {
		return oncelog.BackupStatus{}, ""
	}
	return *view.Backup, view.ID
}

func (r *restores) compare(ctx context.Context, reported oncelog.BackupStatus, want oncelog.Stats) error {
	folders, err := node.InspectBackups(ctx, r.place)
	if err != nil {
		return err
	}
	has := func(entry uint64) bool {
		for _, d := range folders {
			for _, span := range d.Ranges {
				if d.Name == reported.Folder && span.From.Entry <= entry && entry <= span.Through.Entry {
					return true
				}
			}
		}
		return false
	}
	if !has(reported.CopiedEntry) {
		return fmt.Errorf("entry %d was reported as copied, but the place has %+v", reported.CopiedEntry, folders)
	}
	// A full backup takes the place of entries after a recovery, or if a new leader has only got a snapshot of them.
	if !has(want.AppliedIndex) {
		r.inGaps++
		return nil
	}
	dir := filepath.Join(r.dir, "restored")
	got, err := node.Restore(ctx, node.RestoreConfig{
		From: r.place, DataDir: dir, Folder: reported.Folder, UntilEntry: want.AppliedIndex,
	})
	if err != nil {
		return err
	}
	if got.Digest != want.Digest || got.Position != want.Unique {
		return fmt.Errorf("%s had %d events and the digest %s at entry %d, but the restore gave %+v",
			want.Node, want.Unique, want.Digest, want.AppliedIndex, got)
	}
	r.compared++
	return os.RemoveAll(dir)
}

// requireExact also restores the final state.
func (r *restores) requireExact(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	var final oncelog.Stats
	var b oncelog.BackupStatus
	require.NoError(t, c.Await(t.Context(), "the last entry to be copied", func(ctx context.Context) (err error) {
		if final, err = c.Alive()[0].Client().Stats(ctx, oncelog.Linearizable); err != nil {
			return err
		}
		b, _ = r.reported(ctx)
		if b.CopiedEntry != final.AppliedIndex {
			return fmt.Errorf("%+v", b)
		}
		return nil
	}))
	require.NoError(t, r.compare(t.Context(), b, final))
	require.NotRegexp(t, "has lost|another history", b.Warning)
	r.note("backups to %s: %d outages, %d restores with the cluster's digest, %d moments in gaps",
		r.place, r.outages, r.compared, r.inGaps)
}
