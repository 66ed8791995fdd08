//go:build long

package cluster

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

// secretTopic is the topic of the events that are erased. Each payload contains secretMark, which
// has no repetitions for the store to compress.
const (
	secretTopic = "secret"
	secretMark  = "Zq8#vK2!xW9$mR4"
)

// secrets is a client that publishes one event after another and erases it, whatever faults are
// going on. So the faults hit the nodes at all steps of their purges.
type secrets struct {
	*asker
	// sent counts the events, and erased those whose erasure was acknowledged.
	sent, erased int
}

func (s *secrets) run(ctx context.Context) {
	for sleep(ctx, between(s.random, 0, 3*time.Second)) {
		s.sent++
		for !s.try(context.WithoutCancel(ctx)) && sleep(ctx, 200*time.Millisecond) {
		}
	}
}

// try publishes the last event and erases it, at random nodes. It reports whether that worked.
func (s *secrets) try(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, 4*time.Second)
	defer cancel()
	first, ok := s.publishSecret(ctx, fmt.Sprintf(`{"password":%q}`, secretMark))
	if !ok {
		return false
	}
	if _, err := s.node().Client().Erase(ctx, oncelog.Erasure{IDs: []uint64{first.ID}}); err != nil {
		if errors.Is(err, oncelog.ErrCursorAhead) || errors.Is(err, oncelog.ErrInvalid) {
			s.fault(fmt.Errorf("the erasure of event %d: %w", first.ID, err))
		}
		return false
	}
	s.erased++
	n := s.node()
	for r, err := range n.Client().Events(ctx, oncelog.Query{Topics: []string{secretTopic}}, oncelog.Linearizable) {
		if err == nil {
			s.fault(fmt.Errorf("%s returns the erased event %d", n, r.ID))
		}
	}
	// The history counts both payloads as the same one, so its checks reject a conflict.
	s.publishSecret(ctx, `{"password":"a guess"}`)
	return true
}

// publishSecret publishes the last event, and records that in the history.
func (s *secrets) publishSecret(ctx context.Context, payload string) (oncelog.Receipt, bool) {
	n, e := s.node(), anEvent(secretTopic, fmt.Sprint(s.sent))
	o := s.begin(n, askPublish)
	o.key, e.Payload = e.Key(), []byte(payload)
	r, err := n.Client().Publish(ctx, e)
	o.back, o.outcome = s.now(), s.outcome(err)
	if err == nil {
		o.id, o.conflict, o.outcome = r.ID, r.Conflict, outcomeOf[r.Status]
	}
	s.add(o)
	return r, err == nil
}

// requireGone erases the last event once more, because a request without a response may have passed
// through the Raft log after the last erasure. Then no node's files may contain any of the events.
func (s *secrets) requireGone(t *testing.T, c *Cluster) {
	t.Helper()
	require.NoError(t, c.Await(t.Context(), "the last erasure", func(ctx context.Context) error {
		if !s.try(ctx) {
			return errors.New("it has failed")
		}
		return nil
	}))
	require.NoError(t, s.err())
	c.awaitPurged(t)
	for _, n := range c.Alive() {
		require.Empty(t, filesWith(t, n.Dir(), secretMark))
	}
}
