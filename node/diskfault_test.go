package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/sleep"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/node/raftlog"
)

// logFaults says what goes wrong when a node writes entries. A shut barrier makes the writes hang.
type logFaults struct {
	barrier
	// delay is the time that each write takes, in nanoseconds.
	delay atomic.Int64
	// failures is the number of writes that are still to fail.
	failures atomic.Int64
}

// over is a Config.disk with these faults.
func (f *logFaults) over(s raftlog.Store) raftlog.Store { return faultyDisk{s, f} }

type faultyDisk struct {
	raftlog.Store
	faults *logFaults
}

var errDisk = errors.New("input/output error")

func (d faultyDisk) StoreLogs(logs []*raft.Log) error {
	d.faults.pass()
	time.Sleep(time.Duration(d.faults.delay.Load()))
	if d.faults.failures.Add(-1) >= 0 {
		return errDisk
	}
	return d.Store.StoreLogs(logs)
}

// load is a client that publishes through one node.
type load struct {
	acked atomic.Int64
	// errs contains the errors that the client got. Read it only after end.
	errs []error
	stop context.CancelFunc
	done chan struct{}
}

// startLoad publishes through n until end is called.
func startLoad(t *testing.T, n *Node, prefix string) *load {
	t.Helper()
	ctx, stop := context.WithCancel(t.Context())
	l := &load{stop: stop, done: make(chan struct{})}
	t.Cleanup(l.end)
	go func() {
		defer close(l.done)
		for i := 0; sleep.For(ctx, 20*time.Millisecond); i++ {
			es := bulky(i*10, i*10+10)
			for j := range es {
				es[j].EventID = prefix + es[j].EventID
			}
			receipts, err := n.publish(ctx, es)
			if err != nil && ctx.Err() == nil {
				l.errs = append(l.errs, err)
			}
			l.acked.Add(int64(len(receipts)))
		}
	}()
	l.await(t, 50)
	return l
}

func (l *load) end() {
	l.stop()
	<-l.done
}

// await waits for a number of additional receipts.
func (l *load) await(t *testing.T, more int64) {
	t.Helper()
	at := l.acked.Load()
	require.Eventually(t, func() bool { return l.acked.Load() >= at+more }, time.Minute, time.Millisecond, "load runs")
}

// After one failed write, a node stops, reports the reason, and acknowledges nothing more. Clients
// of the other nodes see no error. When the disk works again, the node catches up under the same
// leader.
func TestADiskThatFailsStopsItsNodeAlone(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	for _, test := range []struct {
		who   string
		times int64
	}{{"leader", 1000}, {"leader", 1}, {"follower", 1000}, {"follower", 1}} {
		t.Run(fmt.Sprintf("%s, %d times", test.who, test.times), func(t *testing.T) {
			t.Parallel()
			inBubble(t, func(t *testing.T) {
				nodes := startCluster(t)
				leader, others := leaderOf(t, nodes)
				broken, alive := leader, others
				if test.who == "follower" {
					broken, alive = others[0], []*restartable{leader, others[1]}
				}
				ended := make(chan error, 1)
				go func() { ended <- broken.Run(context.Background()) }()
				loads := []*load{startLoad(t, alive[0].Node, "a-"), startLoad(t, alive[1].Node, "b-")}

				broken.faults.failures.Store(test.times)
				err := <-ended
				require.ErrorIs(t, err, errDisk)
				require.ErrorContains(t, err, filepath.Join(broken.c.DataDir, raftlog.File))
				_, err = broken.publish(t.Context(), []oncelog.Event{someEvent("too late")})
				require.Error(t, err)

				loads[0].await(t, 100)
				loads[1].await(t, 100)
				broken.faults.failures.Store(0)
				before, _ := alive[0].group.LeaderWithID()
				broken.restart()
				awaitReady(t, broken.Node)
				var acked int64
				for _, l := range loads {
					l.end()
					require.Empty(t, l.errs, "the clients of the others see no error")
					acked += l.acked.Load()
				}
				after, _ := alive[0].group.LeaderWithID()
				require.Equal(t, before, after, "nobody else had to restart")
				require.GreaterOrEqual(t, awaitSameState(t, nodes).Unique, uint64(acked))
			})
		})
	}
}

// refusingLog rejects appends, like a full disk. Unlike raftlog.Log, it doesn't stop the node, so
// the follower rejects its leader's request and keeps running.
type refusingLog struct {
	*raftlog.Log
	rejections *atomic.Int64
}

func (l refusingLog) StoreLogs(logs []*raft.Log) error {
	if l.rejections.Add(-1) >= 0 {
		return errors.New("no")
	}
	return l.Log.StoreLogs(logs)
}

// This is hashicorp/raft#612: with pipelining, a follower that had rejected one append could remain
// behind until its leader was restarted.
func TestAFollowerThatRefusesAppendsCatchesUp(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		rejections := map[string]*atomic.Int64{}
		nodes := startCluster(t, func(c *Config) {
			refused := new(atomic.Int64)
			rejections[c.Name] = refused
			c.appends = func(l *raftlog.Log) raft.LogStore { return refusingLog{l, refused} }
		})
		leader, others := leaderOf(t, nodes)
		refusing := others[0]
		before, term := leader.ID(), leader.group.CurrentTerm()
		loads := []*load{startLoad(t, leader.Node, "a-"), startLoad(t, others[1].Node, "b-"), startLoad(t, refusing.Node, "c-")}
		for _, times := range []int64{1, 1, 3, 5} {
			rejections[refusing.c.Name].Store(times)
			require.Eventually(t, func() bool { return rejections[refusing.c.Name].Load() < 0 }, time.Minute, time.Millisecond, "appends were refused, and then taken")
			for _, l := range loads {
				l.await(t, 50)
			}
			at := leader.group.CommitIndex()
			require.Eventually(t, func() bool { return refusing.group.Store.Applied().Index >= at }, time.Minute, time.Millisecond, "it catches up under load")
		}
		for _, l := range loads {
			l.end()
			require.Empty(t, l.errs)
		}
		awaitSameState(t, nodes)
		after, _, _ := refusing.group.Leader()
		require.Equal(t, before, after.String())
		require.Equal(t, term, leader.group.CurrentTerm(), "under the same leader, in the same term")
	})
}

// A leader whose disk hangs must stop. Raft alone would let it keep leading.
func TestADiskThatHangsStopsItsNode(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		leader, others := leaderOf(t, startCluster(t))
		leader.failed = true
		leader.faults.shut()
		begin := time.Now()
		publishing(t, leader.Node, "stuck")
		require.ErrorContains(t, leader.Run(t.Context()), "the disk hangs")
		require.GreaterOrEqual(t, time.Since(begin), raftlog.StallLimit)
		publishNew(t, others[0].Node, "without the old leader")
		require.Less(t, time.Since(begin), 15*time.Second)
	})
}

// If a byte in a node's tables has changed, the node neither returns wrong data nor sends any to
// other nodes. It stops and names the file.
func TestADamagedTableIsFoundAndNamed(t *testing.T) {
	t.Parallel()
	c := testNode(t, "alone")
	n, err := New(c)
	require.NoError(t, err)
	want := bulky(0, 500)
	_, err = n.service().PublishBatch(t.Context(), want)
	require.NoError(t, err)
	require.NoError(t, n.Close())
	var tables []string
	require.NoError(t, filepath.WalkDir(filepath.Join(c.DataDir, "store"), func(path string, _ fs.DirEntry, err error) error {
		if strings.HasSuffix(path, ".sst") {
			tables = append(tables, path)
		}
		return err
	}))
	require.NotEmpty(t, tables)
	whole, err := os.ReadFile(tables[0])
	require.NoError(t, err)
	for _, at := range []int{10, len(whole) / 4, len(whole) / 2, len(whole) * 3 / 4, len(whole) - 60, len(whole) - 5} {
		damaged := append([]byte(nil), whole...)
		damaged[at] ^= 0x10
		require.NoError(t, os.WriteFile(tables[0], damaged, 0o600))
		reason := readAll(t, c, want)
		if reason != nil {
			require.ErrorContains(t, reason, filepath.Base(tables[0]), "byte %d", at)
		}
	}
	require.NoError(t, os.WriteFile(tables[0], whole, 0o600))
	require.NoError(t, readAll(t, c, want), "whole again")
}

// readAll starts a node and reads all events. It fails the test if an event is wrong. If the node
// has stopped, readAll returns its error.
func readAll(t *testing.T, c Config, want []oncelog.Event) error {
	n, err := New(c)
	if err != nil {
		return err
	}
	i := 0
	for r, err := range n.service().Events(t.Context(), oncelog.Query{}, oncelog.Stale) {
		if err != nil {
			return errors.Join(err, n.Close())
		}
		require.Equal(t, want[i].EventID, r.EventID)
		require.Equal(t, string(want[i].Payload), string(r.Payload))
		i++
	}
	select {
	case err := <-n.failure:
		return errors.Join(err, n.Close())
	default:
	}
	require.Equal(t, len(want), i)
	return n.Close()
}
