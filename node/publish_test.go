package node

import (
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/internal/testkit/testlog"
	"github.com/oncelog/oncelog/node/internal/ingest"
	"github.com/oncelog/oncelog/node/internal/membership"
	"github.com/oncelog/oncelog/node/internal/metering"
	"github.com/oncelog/oncelog/node/internal/metrics"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// publisherOnly returns a node with an empty log, and only the parts that check events. The test adds a proposer.
func publisherOnly(t *testing.T) *Node {
	db, err := store.Open(t.TempDir(), store.Options{})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	n := &Node{
		config: Config{RequestTimeout: time.Minute, Clock: time.Now},
		disk:   new(membership.DiskGuard), guard: new(membership.Guard), metrics: metrics.New(),
		topics: &ingest.TopicLimit{Max: 10, Store: db}, meters: &metering.Service{Store: db},
	}
	n.clock.Own = time.Now
	n.keys.FSM, err = raftfsm.New(db, func(err error) { t.Error(err) })
	require.NoError(t, err)
	return n
}

// largeEvents returns events of 500 bytes.
func largeEvents(name string, n int) []oncelog.Event {
	events := make([]oncelog.Event, n)
	for i := range events {
		events[i] = someEvent(fmt.Sprintf("%s-%d", name, i))
		events[i].Payload = fmt.Appendf(nil, `{"text":"%0500d"}`, i)
	}
	return events
}

// If the API has responded with a 202, the events are stored, even if the node is stopped right
// afterwards. This applies to a single node, a leader and a follower.
func TestAStopStoresWhatWasPromised(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	const batches, size = 10, 500
	promise := func(t *testing.T, n *Node) {
		t.Helper()
		for i := range batches {
			require.NoError(t, n.enqueue(largeEvents(n.config.Name+fmt.Sprint(i), size)))
		}
		require.NoError(t, n.Close())
	}
	requireStored := func(t *testing.T, n *Node, nodes uint64) {
		t.Helper()
		awaitReady(t, n)
		stats, err := n.service().Stats(t.Context(), oncelog.Linearizable)
		require.NoError(t, err)
		require.Equal(t, nodes*batches*size, stats.Unique)
	}
	t.Run("alone", func(t *testing.T) {
		t.Parallel()
		inBubble(t, func(t *testing.T) {
			c := testNode(t, "alone")
			n, err := New(c)
			require.NoError(t, err)
			awaitReady(t, n)
			promise(t, n)
			requireStored(t, start(t, c), 1)
		})
	})
	t.Run("one after the other", func(t *testing.T) {
		t.Parallel()
		inBubble(t, func(t *testing.T) {
			nodes := startCluster(t)
			leader, others := leaderOf(t, nodes)
			for i, n := range []*restartable{leader, others[0], others[1]} {
				promise(t, n.Node)
				n.restart()
				requireStored(t, n.Node, uint64(i+1))
			}
		})
	})
}

// Without a majority, a node still stops, and its output reports the lost events.
func TestAStopWithoutAMajoritySaysWhatIsLost(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		var log testlog.Buffer
		nodes := startCluster(t, func(c *Config) {
			c.Logger = slog.New(slog.NewTextHandler(&log, nil))
		})
		leader, others := leaderOf(t, nodes)
		for _, n := range others {
			require.NoError(t, n.Close())
		}
		require.NoError(t, leader.enqueue(largeEvents("lost", 100)))
		require.NoError(t, leader.Close())
		require.Contains(t, log.String(), "answered with 202")
		require.Contains(t, log.String(), "events=100")
	})
}

func TestAPartlyStoredRequestDoesNotSayNotApplied(t *testing.T) {
	t.Parallel()
	err := partError(fmt.Errorf("%w: no leader is known", oncelog.ErrNotApplied), 2, 5)
	require.ErrorIs(t, err, oncelog.ErrOutcomeUnknown)
	require.ErrorContains(t, err, "no leader is known")
	require.NotContains(t, err.Error(), "not applied")
}
