package nemesis

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/sleep"
)

const (
	viewers     = 4
	viewedTopic = "viewed"
)

// viewing is a set of clients that publish events, and read them through shared views. A view must show each event
// that was acknowledged before the read, once and in order, and no secret that was erased before the read.
type viewing struct {
	*traffic
	// firstName is the number of the first viewer.
	firstName int
	secrets   *secrets
	views     []*client.View[viewed]

	// mu guards the fields below.
	mu sync.Mutex
	// acked has the positions of the acknowledged events of viewedTopic.
	acked []uint64
	// shown has, for the last event of each state that was read, how many events of viewedTopic that state had.
	shown map[uint64]int
	// rebuilt counts the states that began after an erasure.
	rebuilt int
}

// viewed is a view's state.
type viewed struct {
	last         uint64
	ids, secrets []uint64
}

func (v *viewing) start(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	v.shown = make(map[uint64]int)
	all, err := c.Client()
	require.NoError(t, err)
	t.Cleanup(all.Close)
	plain := oncelog.Query{Topics: []string{viewedTopic, rig.SecretTopic, agingRule.Topic}, Partial: true}
	filtered := oncelog.Query{Allowed: oncelog.TopicPatterns{"view*", rig.SecretTopic}, Where: []string{"!absent"}}
	v.views = append(v.views, client.NewView(all, plain, v.apply), client.NewView(all, filtered, v.apply))
	for _, n := range c.Nodes()[:min(2, len(c.Nodes()))] {
		v.views = append(v.views, client.NewView(n.Client(), plain, v.apply))
	}
}

func (v *viewing) apply(state *viewed, r oncelog.Record) {
	if r.ID <= state.last {
		v.fault(fmt.Errorf("a view applies event %d after event %d", r.ID, state.last))
	}
	if state.last == 0 && v.secrets.gone.Load() > 0 {
		v.mu.Lock()
		v.rebuilt++
		v.mu.Unlock()
	}
	state.last = r.ID
	switch r.Topic {
	case viewedTopic:
		state.ids = append(state.ids, r.ID)
	case rig.SecretTopic:
		state.secrets = append(state.secrets, r.ID)
	}
}

func (v *viewing) run(ctx context.Context) {
	var reading sync.WaitGroup
	defer reading.Wait()
	for i := range viewers {
		reading.Go(func() {
			a := v.asker(v.firstName + i)
			for sent := 0; sleep.For(ctx, rig.Between(a.random, 0, time.Second)); sent++ {
				if id := a.publishOwn(ctx, rig.Event(viewedTopic, fmt.Sprintf("%d-%d", i, sent))); id != 0 {
					v.mu.Lock()
					v.acked = append(v.acked, id)
					v.mu.Unlock()
				}
				request, cancel := context.WithTimeout(context.WithoutCancel(ctx), oneOf(a.random, v.patiences...))
				err := v.read(request, oneOf(a.random, v.views...))
				cancel()
				if err != nil && !errors.Is(err, oncelog.ErrTrimmed) {
					a.unavailable(err)
				}
			}
		})
	}
}

// read checks one read of a view, unless that fails.
func (v *viewing) read(ctx context.Context, view *client.View[viewed]) error {
	v.mu.Lock()
	acked := slices.Clip(v.acked)
	v.mu.Unlock()
	gone := v.secrets.gone.Load()
	ctx = client.OnWarning(ctx, func(oncelog.Warning) {}) // Some of the topics stay empty in a seed.
	return view.Read(ctx, func(state *viewed) {
		for _, id := range acked {
			if _, isShown := slices.BinarySearch(state.ids, id); !isShown {
				v.fault(fmt.Errorf("a view lacks event %d, which was acknowledged before the read", id))
				return
			}
		}
		if len(state.secrets) > 0 && state.secrets[0] <= gone {
			v.fault(fmt.Errorf("a view shows event %d, which was erased before the read", state.secrets[0]))
		}
		if count := len(state.ids); count > 0 {
			v.mu.Lock()
			defer v.mu.Unlock()
			v.shown[state.ids[count-1]] = count
		}
	})
}

// requireWhole requires that no state has skipped an event, not even one whose publisher got no response.
func (v *viewing) requireWhole(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	for _, view := range v.views {
		require.NoError(t, c.Await(t.Context(), "a read of a view", func(ctx context.Context) error { return v.read(ctx, view) }))
	}
	var stored []uint64
	for r, err := range c.Alive()[0].Client().Events(t.Context(), oncelog.Query{Topics: []string{viewedTopic}}, oncelog.Linearizable) {
		require.NoError(t, err)
		stored = append(stored, r.ID)
	}
	for last, count := range v.shown {
		require.Equal(t, slices.Index(stored, last)+1, count, "the events of a state that ends with %d", last)
	}
}
