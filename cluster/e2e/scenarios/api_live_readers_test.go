package scenarios

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// arrivals records the positions of the events that a reader has received.
type arrivals struct {
	// mu guards ids.
	mu  sync.Mutex
	ids []uint64
}

func (a *arrivals) add(position uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.ids = append(a.ids, position)
}

func (a *arrivals) count() int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return len(a.ids)
}

// await waits until count events have arrived.
func (a *arrivals) await(ctx context.Context, c *cluster.Cluster, count int) error {
	return c.Await(ctx, "events at a reader", func(context.Context) error {
		if n := a.count(); n < count {
			return fmt.Errorf("it has %d of %d", n, count)
		}
		return nil
	})
}

// eventSource reads live streams like a browser. It remembers the last id it received, and sends it
// when it reconnects.
type eventSource struct {
	query  string
	lastID string

	// The mutex of arrivals also guards the fields below.
	arrivals
	// node serves the stream, or is nil if there is none. leave ends the stream. moves counts the
	// streams so far.
	node  *cluster.Node
	leave context.CancelFunc
	moves int
}

// errEnded means that the stream ended.
var errEnded = errors.New("the stream has ended")

// read reads from a node until the stream ends. It calls live, if set, after it has received
// everything that was acknowledged before.
func (s *eventSource) read(ctx context.Context, n *cluster.Node, live func()) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, n.URL()+"/events?"+s.query, http.NoBody)
	if err != nil {
		return err
	}
	r.Header.Set("Accept", "text/event-stream")
	r.Header.Set("Last-Event-ID", s.lastID)
	transport := &http.Transport{DisableKeepAlives: true}
	res, err := transport.RoundTrip(r)
	if err != nil {
		return err
	}
	defer func() { _ = res.Body.Close() }()
	if res.StatusCode != http.StatusOK {
		return fmt.Errorf("%s answers %s", n, res.Status)
	}
	s.serving(n, cancel)
	defer s.serving(nil, nil)
	return s.readLines(bufio.NewReader(res.Body), live)
}

func (s *eventSource) serving(n *cluster.Node, leave context.CancelFunc) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.node, s.leave = n, leave; n != nil {
		s.moves++
	}
}

func (s *eventSource) readLines(lines *bufio.Reader, live func()) error {
	var id, name, data string
	for {
		line, err := lines.ReadString('\n')
		if err != nil {
			return fmt.Errorf("%w: %w", errEnded, err)
		}
		field, value, _ := strings.Cut(strings.TrimSuffix(line, "\n"), ": ")
		switch field {
		case "id":
			id = value
		case "event":
			name = value
		case "data":
			data = value
		case "":
			if id != "" {
				s.lastID = id
			}
			if name == "live" && live != nil {
				live()
			}
			if name == "" && data != "" {
				position, err := strconv.ParseUint(id, 10, 64)
				if err != nil {
					return err
				}
				s.add(position)
			}
			name, data = "", ""
		}
	}
}

// follow reads from the current leader until ctx ends.
func (s *eventSource) follow(ctx context.Context, c *cluster.Cluster) {
	for ctx.Err() == nil {
		if leader, err := c.Leader(ctx); err == nil {
			_ = s.read(ctx, leader, nil)
		}
	}
}

// reachLeader waits until the leader serves all streams, and returns it.
func reachLeader(ctx context.Context, c *cluster.Cluster, streams ...*eventSource) (leader *cluster.Node, err error) {
	err = c.Await(ctx, "all readers to be at the leader", func(ctx context.Context) error {
		if leader, err = c.Leader(ctx); err != nil {
			return err
		}
		for _, s := range streams {
			if err := s.moveTo(leader); err != nil {
				return err
			}
		}
		return nil
	})
	return leader, err
}

// moveTo returns nil if node n serves the stream. Otherwise, it ends the stream and returns an
// error.
func (s *eventSource) moveTo(n *cluster.Node) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.node == n {
		return nil
	}
	if s.leave != nil {
		s.leave()
	}
	return fmt.Errorf("one is not at %s", n)
}

// TestAsManyLiveReadersAsThereMayBe opens 1,024 live streams at one node. The node must refuse one
// more, and clients must still be able to publish and read there.
func TestAsManyLiveReadersAsThereMayBe(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	const readers = 1024
	c := rig.Patient(t)
	n := c.Nodes()[1]
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	var reading sync.WaitGroup
	defer reading.Wait()
	defer cancel()
	live := make(chan struct{}, readers)
	streams := make([]*eventSource, readers)
	for i := range streams {
		streams[i] = new(eventSource)
		reading.Go(func() { _ = streams[i].read(ctx, n, func() { live <- struct{}{} }) })
	}
	for i := range readers {
		select {
		case <-live:
		case <-ctx.Done():
			require.Fail(t, "readers wait", "%d are live", i)
		}
	}
	late := false
	require.ErrorIs(t, new(eventSource).read(ctx, n, func() { late = true }), errEnded)
	require.False(t, late, "one too many")

	for i := range 10 {
		_, err := n.Client().Publish(ctx, rig.Event("order", fmt.Sprint(i)))
		require.NoError(t, err)
	}
	stats, err := n.Client().Stats(ctx, oncelog.Linearizable)
	require.NoError(t, err)
	require.Equal(t, uint64(10), stats.Unique)
	for _, s := range streams {
		require.NoError(t, s.await(ctx, c, 10))
	}
}
