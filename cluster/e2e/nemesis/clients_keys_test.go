package nemesis

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/history"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/sleep"
)

// linesRule also gets a MaxEvents. It goes by the number of events, because a clock that was ahead would keep them young.
var linesRule = oncelog.RetentionRule{Topic: "lines", KeepKeys: oncelog.MinKeepKeys}

const (
	// At full size, the chunks fill an era in about a minute. Tiny eras only need a few lines.
	chunkLines = 50
	fewLines   = 3
	// openChunks limits the requests in progress, so that a slow cluster can recover.
	openChunks = 8
	// linesAge is more than any clock is off, so the lines are never too far ahead.
	linesAge = 30 * 24 * time.Hour
)

// shipper publishes lines whose keys expire, and repeats lines of all ages with their timestamps. The history shows if
// a line is stored twice.
type shipper struct {
	*asker
	hasTinyEras bool
	// chunks has the time at which each chunk was first sent.
	chunks []time.Time
	// horizon is the latest one seen, and horizons counts them.
	horizon  time.Time
	horizons int

	// mu guards the counts of retries.
	mu                 sync.Mutex
	duplicates, tooOld int
}

func (s *shipper) run(ctx context.Context) {
	rule, chunkInterval := linesRule, s.size.chunkInterval
	rule.MaxEvents = s.size.keptLines
	s.insist(ctx, func(ctx context.Context, n *cluster.Node) error { return n.Client().SetRetention(ctx, rule) })
	size := chunkLines
	if s.hasTinyEras {
		size = 2 * fewLines
	}
	var sending errgroup.Group
	sending.SetLimit(openChunks)
	defer func() { _ = sending.Wait() }()
	send := func(chunk, lines int) {
		n, created := s.node(), s.chunks[chunk]
		sending.Go(func() error {
			s.send(ctx, n, chunk, lines, created)
			return nil
		})
	}
	for sleep.For(ctx, chunkInterval) {
		newest := len(s.chunks)
		s.chunks = append(s.chunks, s.date())
		send(newest, size)
		send(s.random.IntN(newest+1), fewLines)
		// These are the lines whose keys may be expiring right now.
		send(max(0, newest-int(rig.Between(s.random, linesRule.KeepKeys/2, 3*linesRule.KeepKeys)/chunkInterval)), fewLines)
		if newest%8 == 0 {
			s.watchHorizon(ctx)
		}
	}
}

// send publishes the first lines of a chunk once.
func (s *shipper) send(ctx context.Context, n *cluster.Node, chunk, lines int, created time.Time) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), meterTimeout)
	defer cancel()
	events := make([]oncelog.Event, lines)
	for i := range events {
		events[i] = rig.Event(linesRule.Topic, fmt.Sprint(chunk, "-", i))
		events[i].Timestamp = created.Add(-linesAge)
	}
	o := s.begin(n, history.AskPublish)
	receipts, err := n.Client().PublishBatch(ctx, events)
	o.Payload, o.Back = otherPayload, s.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	if errors.Is(err, oncelog.ErrInvalid) && strings.Contains(err.Error(), "too old") && s.date().Sub(created) > linesRule.KeepKeys {
		s.tooOld++
		return
	}
	o.Outcome = s.outcome(err) // any other rejection is a fault
	for i := range events {
		o.Key = events[i].Key()
		if err == nil {
			o.Outcome, o.ID = outcomeOf[receipts[i].Status], receipts[i].ID
		}
		s.Add(o)
	}
	if o.Outcome == history.Duplicate {
		s.duplicates++
	}
}

func (s *shipper) watchHorizon(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, s.size.chunkInterval)
	defer cancel()
	n := s.node()
	stats, _ := n.Client().Stats(ctx, oncelog.Linearizable)
	for _, t := range stats.Topics {
		switch {
		case t.Topic != linesRule.Topic:
		case t.KeyHorizon.Before(s.horizon):
			s.fault(fmt.Errorf("%s: the key horizon has moved back from %s to %s", n, s.horizon, t.KeyHorizon))
		case t.KeyHorizon.After(s.horizon):
			s.horizon = t.KeyHorizon
			s.horizons++
		}
	}
}

// finish stops retention, which would disturb the comparison of the nodes.
func (s *shipper) finish(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	requireRule(t, c, oncelog.RetentionRule{Topic: linesRule.Topic, Forever: true})
}

// String describes what was checked.
func (s *shipper) String() string {
	return fmt.Sprintf("keys that expire: %d horizons; retries that were duplicates: %d; too old: %d", s.horizons, s.duplicates, s.tooOld)
}
