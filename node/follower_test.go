package node

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// A follower whose store applies nothing accepts only a limited number of entries. The other nodes
// keep running under the same leader. The follower catches up when its store works again.
func TestAFollowerWhoseStoreLagsStaysSmall(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		disk := new(barrier)
		nodes := startCluster(t, func(c *Config) {
			if c.Name == "n2" {
				c.SnapshotBytes, c.TrailingBytes, c.MemTableBytes = 256<<10, 512<<10, 1<<20
				c.store = func(o *store.Options) { o.FS = tablesBehind(disk) }
			}
		})
		handOver(t, nodes[0].Node, "n1")
		leader, slow := nodes[0].group, nodes[1].group
		term, stored := leader.CurrentTerm(), uint64(0)
		publish := func(through *restartable) {
			es := make([]oncelog.Event, 8)
			for i := range es {
				es[i] = someEvent(fmt.Sprintf("%d-%d", stored, i))
				es[i].Payload = largePayload
			}
			_, err := through.publish(t.Context(), es)
			require.NoError(t, err)
			stored += uint64(len(es))
		}
		full := func() bool { full, _ := slow.Truncation.Full(slow.CommitIndex()); return full }

		disk.shut()
		for i := 0; !full(); i++ {
			require.Less(t, i, 100, "it has a bound")
			publish(nodes[i%2*2])
		}
		held := leader.LastIndex() // the follower may be accepting the last of these
		for i := range 20 {
			publish(nodes[i%2*2])
		}
		require.GreaterOrEqual(t, leader.CommitIndex(), held+20, "the others go on")
		require.LessOrEqual(t, slow.LastIndex(), held, "the follower takes no more")
		disk.open()

		requireCounters(t, nodes, store.Counters{Received: stored, Unique: stored})
		require.Equal(t, term, leader.CurrentTerm(), "nobody else had to lead")
		require.Eventually(t, func() bool {
			first, err := slow.Log.FirstIndex()
			return err == nil && first > held
		}, time.Minute, 10*time.Millisecond, "its log is short again")
	})
}
