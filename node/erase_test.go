package node

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/node/raftlog"
	"github.com/oncelog/oncelog/raftfsm/store"
)

const password = "Zq8#vK2!xW9$mR4&"

// awaitPending waits until exactly these nodes are pending.
func awaitPending(t *testing.T, n *Node, names ...string) {
	t.Helper()
	require.Eventually(t, func() bool {
		e, err := n.service().Erasures(t.Context())
		return err == nil && slices.Equal(e.Pending, names)
	}, time.Minute, 20*time.Millisecond)
}

func eraseAndPurge(t *testing.T, n *Node, e oncelog.Erasure) oncelog.Erased {
	t.Helper()
	erased, err := n.service().Erase(t.Context(), e, "admin")
	require.NoError(t, err)
	awaitPending(t, n)
	return erased
}

// hasPassword reports whether a file in a directory contains the password.
func hasPassword(t *testing.T, dir string) (found bool) {
	t.Helper()
	files := os.DirFS(dir)
	require.NoError(t, fs.WalkDir(files, ".", func(path string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			var data []byte
			data, err = fs.ReadFile(files, path)
			found = found || bytes.Contains(data, []byte(password))
		}
		if errors.Is(err, fs.ErrNotExist) { // deleted in the meantime
			return nil
		}
		return err
	}))
	return found
}

func publishPassword(t *testing.T, n *Node) (oncelog.Event, uint64) {
	t.Helper()
	e := someEvent("signup")
	e.Payload = []byte(`{"password":"` + password + `"}`)
	r, err := n.Publish(t.Context(), e)
	require.NoError(t, err)
	return e, r.ID
}

func TestErase(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		c, ctx := testNode(t, "n1"), t.Context()
		c.purgePause = time.Hour
		n := start(t, c)
		awaitReady(t, n)
		e, id := publishPassword(t, n)
		_, err := n.Publish(ctx, someEvent("kept"))
		require.NoError(t, err)
		for _, wrong := range []oncelog.Erasure{{IDs: []uint64{id, 3}}, {IDs: []uint64{id}, Log: "another"}} {
			_, err := n.service().Erase(ctx, wrong, "")
			require.ErrorIs(t, err, oncelog.ErrCursorAhead)
		}
		running, _, err := n.service().Backup(ctx, oncelog.Linearizable, time.Minute)
		require.NoError(t, err)

		erased, err := n.service().Erase(ctx, oncelog.Erasure{IDs: []uint64{id, id}, Log: n.group.FSM.Cluster().String(), Reason: "ticket 4711"}, "admin")
		require.NoError(t, err)
		require.Equal(t, oncelog.Erased{Count: 1, Pending: []string{"n1"}}, erased)
		_, err = n.local().Event(ctx, id)
		require.ErrorIs(t, err, oncelog.ErrErased)
		_, err = n.service().EventByKey(ctx, e.Key())
		require.ErrorIs(t, err, oncelog.ErrErased)
		totals, err := n.local().Aggregate(ctx, oncelog.Aggregation{}, oncelog.Linearizable)
		require.NoError(t, err)
		require.Equal(t, []uint64{1, 1}, []uint64{totals.Count, totals.Erased})
		next, _, err := n.service().Backup(ctx, oncelog.Linearizable, time.Minute)
		require.NoError(t, err)
		content, err := io.ReadAll(next)
		require.NoError(t, errors.Join(err, next.Close()))
		require.False(t, bytes.Contains(content, []byte(password)))

		require.Never(t, func() bool { return !n.eraser.IsPending() }, time.Second, 10*time.Millisecond, "the first backup has the event")
		require.True(t, hasPassword(t, filepath.Join(c.DataDir, "store")))
		require.NoError(t, running.Close())
		awaitPending(t, n)
		require.False(t, hasPassword(t, c.DataDir))

		_, again := publishPassword(t, n)
		require.Equal(t, id, again)
		require.True(t, hasPassword(t, c.DataDir), "the retry has passed through the Raft log")
		awaitPending(t, n, "n1")
		require.Zero(t, eraseAndPurge(t, n, oncelog.Erasure{IDs: []uint64{id}}).Count)
		require.False(t, hasPassword(t, c.DataDir))
		all, err := n.service().Erasures(ctx)
		require.NoError(t, err)
		require.Equal(t, uint64(1), all.Count)
		require.Len(t, all.Recent, 2)
		require.Equal(t, oncelog.ErasureRecord{At: all.Recent[1].At, By: "admin", Reason: "ticket 4711", Count: 1}, all.Recent[1])
	})
}

func TestAPurgeOnATightDiskWaitsForTheBackupAndSaysSo(t *testing.T) {
	t.Parallel()
	c, ctx, free := testNode(t, "n1"), t.Context(), new(atomic.Uint64)
	c.DiskReserve = 1 << 20
	free.Store(2 << 20)
	c.store = func(o *store.Options) { o.FS = measuredDisk{vfs.Default, free} }
	n := start(t, c)
	awaitReady(t, n)
	_, id := publishPassword(t, n)
	running, _, err := n.service().Backup(ctx, oncelog.Linearizable, time.Minute)
	require.NoError(t, err)
	_, err = n.service().Erase(ctx, oncelog.Erasure{IDs: []uint64{id}}, "admin")
	require.NoError(t, err)

	require.Eventually(t, func() bool { return n.status().RewriteLacksBytes > 0 }, time.Minute, 10*time.Millisecond)
	_, err = n.Publish(ctx, someEvent("later"))
	require.NoError(t, err)
	awaitPending(t, n, "n1")

	require.NoError(t, running.Close())
	awaitPending(t, n)
	require.Zero(t, n.status().RewriteLacksBytes)
	require.False(t, hasPassword(t, c.DataDir))
}

// An erasure costs a node that is down no full copy, unless it lacks an entry with the erased event
// and stays away for too long.
func TestANodeThatWasDownPurgesWhenItReturns(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		nodes := startCluster(t, func(c *Config) { c.purgePause, c.purgePatience = time.Millisecond, time.Second })
		leader, others := leaderOf(t, nodes)
		down, ctx := others[0], t.Context()
		_, id := publishPassword(t, leader.Node)
		_, err := leader.Publish(ctx, someEvent("kept"))
		require.NoError(t, err)
		applied := leader.group.Store.Applied().Index
		require.Eventually(t, func() bool {
			isBehind := func(n *Node) bool { return n.monitor.Answers()[down.group.Self].Applied < applied }
			return !isBehind(leader.Node) && !isBehind(others[1].Node)
		}, time.Minute, 20*time.Millisecond)
		whileDown := func(work func()) {
			t.Helper()
			require.NoError(t, down.Close())
			work()
			awaitPending(t, leader.Node, down.c.Name)
			require.False(t, hasPassword(t, leader.c.DataDir) || hasPassword(t, others[1].c.DataDir))
			down.restart()
			awaitPending(t, leader.Node)
			require.False(t, hasPassword(t, down.c.DataDir))
			awaitSameState(t, nodes)
		}

		whileDown(func() {
			for i := range 20 { // more entries than the leader keeps in memory
				_, err := leader.Publish(ctx, someEvent(strconv.Itoa(i)))
				require.NoError(t, err)
			}
			_, err := others[1].service().Erase(ctx, oncelog.Erasure{IDs: []uint64{id}}, "")
			require.NoError(t, err)
			require.True(t, hasPassword(t, down.c.DataDir))
		})
		require.Zero(t, down.group.FSM.Restored(), "the entries that it lacked had nothing to purge")

		whileDown(func() { publishPassword(t, leader.Node) }) // nobody asks for this purge
		require.Positive(t, down.group.FSM.Restored())
		require.Zero(t, others[1].group.FSM.Restored(), "a node that is up to date needs no copy")
		require.NoError(t, down.Close())
		awaitPending(t, leader.Node)
		_, err = Verify(t.Context(), down.c.DataDir, nil)
		require.NoError(t, err)
	})
}

// A purge copies only the keys of raft.db that it knows. If a new version of Raft, or of this
// program, stores another one, it must be added there.
func TestAPurgeKeepsAllKeysOfTheRaftLog(t *testing.T) {
	t.Parallel()
	c := testNode(t, "n1")
	keysAfter := func(work func(*Node)) (keys []string) {
		n, err := newAgain(t, c)
		require.NoError(t, err)
		awaitJournal(t, n)
		work(n)
		require.NoError(t, n.Close())
		db, err := bbolt.Open(filepath.Join(c.DataDir, raftlog.File), 0o600, &bbolt.Options{ReadOnly: true})
		require.NoError(t, err)
		defer func() { require.NoError(t, db.Close()) }()
		require.NoError(t, db.View(func(tx *bbolt.Tx) error {
			return tx.Bucket([]byte("conf")).ForEach(func(key, _ []byte) error {
				keys = append(keys, string(key))
				return nil
			})
		}))
		return keys
	}
	before := keysAfter(func(*Node) {})
	after := keysAfter(func(n *Node) { eraseAndPurge(t, n, oncelog.Erasure{Expired: true}) })
	require.ElementsMatch(t, append(before, "oncelog-purged"), after)
}
