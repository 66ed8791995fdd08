package retention

import (
	"context"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/internal/consensus"
	"github.com/oncelog/oncelog/node/internal/leaderclock"
	"github.com/oncelog/oncelog/node/internal/membership"
	"github.com/oncelog/oncelog/node/internal/part"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/consumer"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// fakeLog gets one event per second, with ids starting at 1, and remembers its calls.
type fakeLog struct {
	mu      sync.Mutex // guards all fields below while Run is active
	rules   []oncelog.RetentionRule
	clocks  []time.Duration // how far the clock of each node is ahead
	leads   error
	refused error
	began   time.Time
	asked   map[string]store.Keep
	plans   [][]store.Trim // the next results of PlanTrims
	applied []raftfsm.Operation
	// acknowledged contains rules that this node hasn't applied until it catches up.
	acknowledged []oncelog.RetentionRule
}

func (l *fakeLog) trimmer() *Trimmer {
	if l.began.IsZero() {
		l.began = time.Now()
	}
	return &Trimmer{
		Consumers: func() consumer.State { return consumer.State{} },
		Cluster: &part.Funcs{
			ProposeFunc: func(_ context.Context, operations ...raftfsm.Operation) (uint64, error) {
				l.mu.Lock()
				defer l.mu.Unlock()
				l.applied = append(l.applied, operations...)
				return 0, l.refused
			},
			CatchUpFunc: func(context.Context) error {
				l.mu.Lock()
				defer l.mu.Unlock()
				if l.acknowledged != nil {
					l.rules = l.acknowledged
				}
				return nil
			},
		},
		Rules: func() []oncelog.RetentionRule {
			l.mu.Lock()
			defer l.mu.Unlock()
			return l.rules
		},
		Leads: func() error {
			l.mu.Lock()
			defer l.mu.Unlock()
			return l.leads
		},
		Tick: func() uint64 { return uint64(time.Since(l.began).Milliseconds()) },
		TimeCheckpoints: func() (all []raftfsm.TimeCheckpoint) {
			for n := range uint64(time.Since(l.began)/time.Second) + 1 {
				all = append(all, raftfsm.TimeCheckpoint{Tick: 1000 * n, Last: n})
			}
			return all
		},
		Now: func() (time.Time, error) {
			answers := make(map[uuid.UUID]membership.Status)
			for i, ahead := range l.clocks {
				answers[uuid.UUID{byte(i + 1)}] = membership.Status{Clock: time.Now().Add(ahead)}
			}
			return leaderclock.QuorumTime([]uuid.UUID{{1}, {2}, {3}}, answers)
		},
		Store: l, Logger: slog.New(slog.DiscardHandler),
	}
}

func (l *fakeLog) LastID() uint64 { return uint64(time.Since(l.began) / time.Second) }

func (l *fakeLog) FirstSince(processedAt int64) (uint64, error) {
	return uint64(max(0, time.Unix(0, processedAt).Sub(l.began)/time.Second)) + 1, nil
}

func (l *fakeLog) PlanTrims(_ context.Context, _ int, keep func(string) store.Keep) (trims []store.Trim, _ error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.asked = map[string]store.Keep{"a": keep("a"), "b": keep("b")}
	if len(l.plans) > 0 {
		trims, l.plans = l.plans[0], l.plans[1:]
	}
	return trims, nil
}

func TestTheClockOfOneNodeRemovesNothing(t *testing.T) {
	t.Parallel()
	const year = 365 * 24 * time.Hour
	for name, c := range map[string]struct {
		clocks []time.Duration
		want   uint64
	}{
		"all are right":              {[]time.Duration{0, 0, 0}, 41},
		"the leader is a year ahead": {[]time.Duration{year, 0, 0}, 41},
		"and another one is down":    {[]time.Duration{year, 0}, 41},
		"one is a year behind":       {[]time.Duration{0, -year, 0}, 41},
		"only one answers":           {[]time.Duration{0}, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			l := &fakeLog{began: time.Now(), clocks: c.clocks, rules: []oncelog.RetentionRule{{Topic: "a", MaxAge: time.Minute, MaxEvents: 7}}}
			time.Sleep(100 * time.Second)
			err := l.trimmer().trim(t.Context(), l.rules)
			if c.want == 0 {
				require.ErrorIs(t, err, oncelog.ErrUnavailable, name)
				require.Nil(t, l.asked)
				return
			}
			require.NoError(t, err)
			require.Equal(t, map[string]store.Keep{"a": {From: c.want, Events: 7}, "b": {}}, l.asked, name)
		})
	}
}

func TestTheLeaderTrimsUntilNothingIsLeft(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := &fakeLog{rules: []oncelog.RetentionRule{{MaxEvents: 5}, {Topic: "b", MaxBytes: 6}}, leads: consensus.ErrNotLeader}
		l.plans = [][]store.Trim{make([]store.Trim, trimsAtOnce), {{Topic: 3}}, {{Topic: 4}}}
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go l.trimmer().Run(ctx)
		time.Sleep(interval + time.Second)
		synctest.Wait()
		l.mu.Lock()
		require.Nil(t, l.asked, "another node leads")
		l.leads = nil
		l.mu.Unlock()
		time.Sleep(interval)
		synctest.Wait()
		l.mu.Lock()
		defer l.mu.Unlock()
		require.Equal(t, map[string]store.Keep{"a": {Events: 5}, "b": {Bytes: 6}}, l.asked)
		require.Len(t, l.applied, trimsAtOnce+1)
		require.Equal(t, raftfsm.NewTrim(store.Trim{Topic: 3}), l.applied[trimsAtOnce])
	})
}

// Someone has set a wrong rule, and corrects it while the leader plans which events to remove.
func TestARuleThatWasCorrectedRemovesNothing(t *testing.T) {
	t.Parallel()
	mistaken := []oncelog.RetentionRule{{MaxEvents: 1}}
	l := &fakeLog{rules: mistaken, acknowledged: []oncelog.RetentionRule{{MaxEvents: 100}}, plans: [][]store.Trim{{{Topic: 3}}}}
	require.NoError(t, l.trimmer().trim(t.Context(), mistaken))
	require.NotNil(t, l.asked)
	require.Empty(t, l.applied)
}

// Resting rules remove nothing. The default rule doesn't remove anything from their topics either.
func TestRestingRulesRemoveNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		old := oncelog.RetentionRule{Topic: "b", MaxAge: time.Second, Resting: true}
		l := &fakeLog{rules: []oncelog.RetentionRule{old}, clocks: []time.Duration{0, 0, 0}, began: time.Now()}
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go l.trimmer().Run(ctx)
		time.Sleep(3*interval + time.Second)
		synctest.Wait()
		l.mu.Lock()
		require.Nil(t, l.asked, "all rules rest")
		l.rules = []oncelog.RetentionRule{{MaxEvents: 5}, old}
		l.mu.Unlock()
		time.Sleep(interval)
		synctest.Wait()
		l.mu.Lock()
		defer l.mu.Unlock()
		require.Equal(t, map[string]store.Keep{"a": {Events: 5}, "b": {}}, l.asked)
	})
}

func TestRules(t *testing.T) {
	t.Parallel()
	l := &fakeLog{rules: []oncelog.RetentionRule{{Topic: "a", MaxEvents: 1}}}
	trimmer := l.trimmer()
	require.ErrorIs(t, trimmer.Set(t.Context(), oncelog.RetentionRule{Topic: "a"}), oncelog.ErrInvalid)
	require.ErrorIs(t, trimmer.Remove(t.Context(), ""), oncelog.ErrNotFound)
	require.ErrorIs(t, trimmer.Remove(t.Context(), "b"), oncelog.ErrNotFound)
	require.Empty(t, l.applied)
	require.NoError(t, trimmer.Set(t.Context(), oncelog.RetentionRule{MaxAge: time.Hour, Resting: true}), "a rule that is set does not rest")
	require.NoError(t, trimmer.Remove(t.Context(), "a"))
	require.Equal(t, []raftfsm.Operation{raftfsm.NewRetention(oncelog.RetentionRule{MaxAge: time.Hour}), raftfsm.NewRetention(oncelog.RetentionRule{Topic: "a"})}, l.applied)
	l.refused = raftfsm.ErrTooManyRules
	require.ErrorIs(t, trimmer.Set(t.Context(), oncelog.RetentionRule{MaxAge: time.Hour}), oncelog.ErrRefused)
}

func TestARuleThatKeepsEventsOverridesOneThatRemovesThem(t *testing.T) {
	t.Parallel()
	for _, keeping := range []oncelog.RetentionRule{
		{Topic: "a", Forever: true}, {Topic: "a*", Forever: true}, {Topic: "a*", MaxEvents: 1, Resting: true},
	} {
		l := &fakeLog{rules: []oncelog.RetentionRule{{MaxEvents: 5}, keeping}}
		require.NoError(t, l.trimmer().trim(t.Context(), l.rules))
		require.Equal(t, map[string]store.Keep{"a": {}, "b": {Events: 5}}, l.asked, "%+v", keeping)
	}
}
