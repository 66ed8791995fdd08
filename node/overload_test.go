package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/node/raftlog"
)

// pacedDisk writes a limited number of bytes per second.
type pacedDisk struct {
	raftlog.Store
	pace int
}

func (d pacedDisk) StoreLogs(logs []*raft.Log) error {
	size := 0
	for _, l := range logs {
		size += len(l.Data)
	}
	time.Sleep(time.Duration(size) * time.Second / time.Duration(d.pace))
	return d.Store.StoreLogs(logs)
}

// publishers retry each event until it is acknowledged. After a rejection, they wait for as long as
// the error requests.
type publishers struct {
	nodes   []*restartable
	refused atomic.Int64

	// mu guards ids, which contains the id of each acknowledged event.
	mu  sync.Mutex
	ids []uint64
}

// publish publishes a batch of four large events, to each node in turn.
func (p *publishers) publish(t *testing.T, number int) {
	for attempt := 0; t.Context().Err() == nil; attempt++ {
		var es []oncelog.Event // which publish clears
		for i := range 4 {
			e := someEvent(fmt.Sprint("overload-", number, "-", i))
			e.Payload = largePayload
			es = append(es, e)
		}
		patience := time.Minute
		if attempt == 0 {
			patience = 2 * time.Second // too short for all requests to be accepted
		}
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		receipts, err := p.nodes[(number+attempt)%3].publish(ctx, es)
		cancel()
		full := (*oncelog.QueueFullError)(nil)
		switch {
		case err == nil:
			p.mu.Lock()
			for _, r := range receipts {
				p.ids = append(p.ids, r.ID)
			}
			p.mu.Unlock()
			return
		case errors.As(err, &full):
			assert.Positive(t, full.RetryAfter)
			p.refused.Add(1)
			time.Sleep(full.RetryAfter)
		default:
			assert.NoError(t, err)
			return
		}
	}
}

var largePayload = fmt.Appendf(nil, `{"text":"%s"}`, bytesOf('x', 32<<10))

// Three nodes get more than ten times the requests that keep their disks busy. They reject some of
// them, and tell the clients when to retry. In the end, each event is stored once.
func TestTenTimesWhatIsPossible(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		nodes := startCluster(t, func(c *Config) {
			c.disk = func(s raftlog.Store) raftlog.Store { return pacedDisk{s, 8 << 20} }
		})
		p := &publishers{nodes: nodes}
		const requests = 200
		var publishing sync.WaitGroup
		for number := range requests {
			publishing.Go(func() { p.publish(t, number) })
		}
		publishing.Wait()
		require.Positive(t, p.refused.Load(), "requests are refused")
		slices.Sort(p.ids)
		require.Len(t, slices.Compact(p.ids), requests*4, "each event has an id of its own")
		require.Equal(t, uint64(requests*4), awaitSameState(t, nodes).Unique)
	})
}
