package node

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/node/raftlog"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// copying is an absence whose node needs a full copy. The others have an event with the password.
type copying struct {
	*absence
	password uint64
	// free is the free space of the node's disk, and tables counts the tables that it has begun to receive.
	free   atomic.Uint64
	tables atomic.Int64
}

func needCopy(t *testing.T, purgePatience time.Duration) *copying {
	t.Helper()
	c := &copying{absence: startAbsence(t, 1, func(c *Config) {
		c.CatchUpBytes, c.DiskReserve, c.purgePatience = 1<<20, 1<<20, purgePatience
	})}
	c.free.Store(1 << 30)
	_, c.password = publishPassword(t, c.present[0].Node)
	c.publish(2)
	c.awaitGivenUp()
	return c
}

type measuredDisk struct {
	vfs.FS
	free *atomic.Uint64
}

func (d measuredDisk) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{AvailBytes: d.free.Load()}, nil
}

// begin starts the node. before is called before each operation on the files of a copy.
func (c *copying) begin(before func(errorfs.Op) error) {
	disk := errorfs.Wrap(vfs.Default, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if !strings.Contains(op.Path, "incoming-") {
			return nil
		}
		if op.Kind == errorfs.OpCreate && isTable(op) {
			c.tables.Add(1)
		}
		return before(op)
	}))
	c.away.c.store = func(o *store.Options) { o.FS = measuredDisk{disk, &c.free} }
	c.away.restart()
}

func isTable(op errorfs.Op) bool { return strings.HasSuffix(op.Path, ".sst") }

// interrupt starts the node, and makes each attempt fail after the tables until resume is called.
func (c *copying) interrupt() (resume func()) {
	var reached, resumed atomic.Bool
	c.begin(func(op errorfs.Op) error {
		if op.Kind != errorfs.OpCreate || !strings.Contains(op.Path, "MANIFEST") || resumed.Load() {
			return nil
		}
		reached.Store(true)
		return errorfs.ErrInjected
	})
	testenv.Eventually(c.t, reached.Load, time.Minute, time.Millisecond, "the tables arrive")
	return func() { resumed.Store(true) }
}

func (c *copying) erase() {
	_, err := c.present[0].service().Erase(c.t.Context(), oncelog.Erasure{IDs: []uint64{c.password}}, "")
	require.NoError(c.t, err)
}

// requirePurged waits for the end of the copy and of the erasure.
func (c *copying) requirePurged() {
	awaitPending(c.t, c.present[0].Node)
	awaitSameState(c.t, c.all)
	for _, n := range c.all {
		require.False(c.t, hasPassword(c.t, n.c.DataDir), n.c.Name)
	}
}

func TestACopyContinuesAfterARestartAndAnErasure(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		c := needCopy(t, time.Hour)
		resume := c.interrupt()
		tables := c.tables.Load()
		c.erase()
		require.NoError(t, c.away.Crash())
		c.away.restart()
		wasKept := c.away.group.Store.AllPurged() == 0 && hasPassword(t, c.away.c.DataDir)
		require.True(t, wasKept, "the partial copy is there, and keeps the erasure pending")
		c.awaitStatus(advises("n3 is receiving a copy of the store: 9"))
		resume()
		c.requirePurged()
		require.Equal(t, tables, c.tables.Load(), "no table was sent twice")
	})
}

func TestANodeWithoutRoomIsSentNothing(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		c := needCopy(t, time.Second)
		c.free.Store(2 << 20)
		c.begin(func(errorfs.Op) error { return nil })
		c.awaitStatus(advises("of free disk space, and has 2 MiB"))
		c.erase()
		awaitPending(t, c.present[0].Node, "n3") // so the leader keeps no checkpoint
		require.Zero(t, c.tables.Load())
		c.free.Store(1 << 30)
		c.requirePurged()
	})
}

// lateLog calls wait before it stores entries.
type lateLog struct {
	*raftlog.Log
	wait func()
}

func (l lateLog) StoreLogs(entries []*raft.Log) error {
	l.wait()
	return l.Log.StoreLogs(entries)
}

func TestAPurgeDuringALongCopyForcesNoOtherCopy(t *testing.T) {
	testenv.Long(t)
	testenv.Slow(t)
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		const patience = 8 * time.Second
		c := needCopy(t, patience)
		var pause atomic.Int64
		wait := func() { time.Sleep(time.Duration(pause.Swap(0))) }
		c.away.c.appends = func(l *raftlog.Log) raft.LogStore { return lateLog{l, wait} }
		resume := c.interrupt()
		c.publish(4) // more than one request carries
		publishPassword(t, c.present[0].Node)
		c.erase()
		time.Sleep(patience)
		pause.Store(int64(time.Second)) // time for the purge to drop the entries
		resume()
		awaitSameState(t, c.all)
		require.Equal(t, uint64(1), c.away.group.FSM.Restored())
		c.requirePurged()
	})
}
