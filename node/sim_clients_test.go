package node

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/sleep"
)

// simClients publish events to a world, read some of them back, and check each response against the earlier ones.
type simClients struct {
	w       *world
	payload []byte
	cancel  context.CancelFunc
	running sync.WaitGroup

	// mu guards positions, which has each acknowledged event by its event_id.
	mu        sync.Mutex
	positions map[string]uint64
}

// newSimClients starts clients, which run until stop is called or the test ends.
func newSimClients(w *world) *simClients {
	ctx, cancel := context.WithCancel(w.t.Context())
	c := &simClients{
		w: w, cancel: cancel, positions: make(map[string]uint64),
		payload: fmt.Appendf(nil, `{"text":"%s"}`, bytesOf('x', w.payloadBytes)),
	}
	w.t.Cleanup(c.stop)
	for client := range 3 {
		random := rand.New(rand.NewPCG(w.random.Uint64(), 0))
		c.running.Go(func() { c.run(ctx, client, random) })
	}
	return c
}

func (c *simClients) stop() {
	c.cancel()
	c.running.Wait()
}

// run publishes one batch after another through random nodes, and retries each until it's acknowledged.
func (c *simClients) run(ctx context.Context, client int, random *rand.Rand) {
	// Large events cost CPU time, so there are fewer of them.
	longestPause := 300*time.Millisecond + time.Duration(c.w.payloadBytes)*20*time.Microsecond
	for next := 0; sleep.For(ctx, upTo(random, longestPause)); {
		batch := next
		if random.IntN(10) == 0 { // the cluster must still recognize old events
			batch = random.IntN(next + 1)
		}
		name := fmt.Sprint("client ", client, ", batch ", batch)
		if err := c.publish(ctx, pick(random, c.w.machines...), name); err != nil {
			continue
		}
		if batch == next {
			next++
		}
		if random.IntN(3) == 0 {
			c.read(ctx, pick(random, c.w.machines...), name+" b")
		}
	}
}

var errNoPower = errors.New("the machine has no power")

// publish makes one attempt to publish a batch of two events.
func (c *simClients) publish(ctx context.Context, m *machine, batch string) error {
	n := m.node.Load()
	if n == nil {
		return errNoPower
	}
	events := []oncelog.Event{someEvent(batch + " a"), someEvent(batch + " b")}
	events[0].Payload = c.payload
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	receipts, err := n.publish(ctx, events)
	if m.node.Load() != n { // the response never left the machine
		return errNoPower
	}
	if errors.Is(err, oncelog.ErrDiskFull) {
		c.w.reached.add(rejectedEvent)
	}
	for _, r := range receipts {
		c.acknowledge(r)
	}
	return err
}

// read looks up an acknowledged event. The node may fail, but must not miss it.
func (c *simClients) read(ctx context.Context, m *machine, id string) {
	n := m.node.Load()
	if n == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	r, err := n.service().EventByKey(ctx, oncelog.Key{Topic: someEvent(id).Topic, EventID: id})
	if m.node.Load() != n { // the response never left the machine
		return
	}
	if errors.Is(err, oncelog.ErrNotFound) {
		c.w.t.Errorf("%s lacks %q", m, id)
	}
	if err == nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		assert.Equal(c.w.t, c.positions[id], r.ID, "%s has moved %q", m, id)
	}
}

func (c *simClients) acknowledge(r oncelog.Receipt) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if position, isKnown := c.positions[r.EventID]; isKnown {
		assert.Equal(c.w.t, oncelog.Duplicate, r.Status, "%q was stored twice", r.EventID)
		assert.Equal(c.w.t, position, r.ID, "%q has moved", r.EventID)
		return
	}
	if r.Status == oncelog.Duplicate {
		c.w.reached.add(appliedRetry)
	}
	c.positions[r.EventID] = r.ID
}

// recoveryLimit is how soon after the last fault each running node must serve. A node that was cut off may
// first need one timeout of Raft's transport, and then a copy of the store.
const recoveryLimit = 20 * time.Second

// requireService requires each running node to store an event and to serve a linearizable read within recoveryLimit.
func (c *simClients) requireService() {
	ctx, cancel := context.WithTimeout(c.w.t.Context(), recoveryLimit)
	defer cancel()
	c.w.together(only(c.w.machines, (*machine).isOn), func(m *machine) error {
		for {
			err := c.probe(ctx, m)
			if err == nil {
				return nil
			}
			if !sleep.For(ctx, 100*time.Millisecond) {
				return fmt.Errorf("%s doesn't serve %s after the last fault: %w", m, recoveryLimit, err)
			}
		}
	})
}

func (c *simClients) probe(ctx context.Context, m *machine) error {
	if err := c.publish(ctx, m, fmt.Sprint("probe of ", m, " at ", time.Now().UnixNano())); err != nil {
		return err
	}
	_, err := m.node.Load().service().Stats(ctx, oncelog.Linearizable)
	return err
}

// requireNothingLost stops the clients. The running nodes must then have the same digest, and each acknowledged event.
func (c *simClients) requireNothingLost() {
	c.stop()
	var nodes []*restartable
	for _, m := range only(c.w.machines, (*machine).isOn) {
		nodes = append(nodes, &restartable{Node: m.node.Load(), c: m.config})
		c.requireEventsOn(m)
	}
	awaitSameState(c.w.t, nodes)
}

func (c *simClients) requireEventsOn(m *machine) {
	t, stored := c.w.t, make(map[string]uint64)
	for r, err := range m.node.Load().service().Events(t.Context(), oncelog.Query{}, oncelog.Linearizable) {
		require.NoError(t, err)
		require.Zero(t, stored[r.EventID], "%s has %q twice", m, r.EventID)
		stored[r.EventID] = r.ID
		require.Equal(t, uint64(len(stored)), r.ID, "the positions on %s have a gap", m)
	}
	for id, position := range c.positions {
		require.Equal(t, position, stored[id], "%s has lost or moved %q", m, id)
	}
}
