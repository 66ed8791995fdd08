package loadgen

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/sleep"
)

// failed returns the names of the failed checks.
func failed(v Verdict) []string {
	var names []string
	for _, c := range v.Checks {
		if !c.OK {
			names = append(names, c.Name)
		}
	}
	return names
}

// others publishes n events that don't belong to the load.
func others(log *fakeLog, n int) {
	w := DefaultWorkload()
	w.Seed = 99
	c := newCatalogue(w)
	for i := range int64(n) {
		log.apply([]oncelog.Event{c.event(i)})
	}
}

func TestVerifyAcceptsAGoodLog(t *testing.T) {
	t.Parallel()
	log := newFakeLog()
	others(log, 10)
	nodes := []Node{{"n1", log}, {"n2", log}, {"n3", log}}
	baseline, err := Baseline(t.Context(), nodes)
	require.NoError(t, err)
	require.Equal(t, uint64(10), baseline.Unique)
	load := newLoad(t, log, nil)
	r := load.Run(t.Context())
	others(log, 20)
	verdict, err := load.Verify(t.Context(), nodes, baseline, r)
	require.NoError(t, err)
	require.True(t, verdict.OK, verdict)
	require.Empty(t, failed(verdict))
}

// In each case, one node has a fault. want lists the checks that must detect it.
func TestVerifyFindsFaults(t *testing.T) {
	t.Parallel()
	swap := func(rs []oncelog.Record, i, j int) { rs[i].Event, rs[j].Event = rs[j].Event, rs[i].Event }
	for name, tc := range map[string]struct {
		bend faultyNode
		want []string
	}{
		"a lost event, ids closed up": {
			faultyNode{
				bendEvents: func(rs []oncelog.Record) []oncelog.Record {
					rs = slices.Delete(rs, 700, 701)
					for i := range rs {
						rs[i].ID = uint64(i + 1)
					}
					return rs
				},
				bendStats: func(s *oncelog.Stats) { s.Unique--; s.Duplicates++ },
			},
			[]string{"n2 events"},
		},
		"a lost event at the end": {
			faultyNode{bendEvents: func(rs []oncelog.Record) []oncelog.Record { return rs[:len(rs)-1] }},
			[]string{"n2 events", "n2 ids without gaps", "n2 unique"},
		},
		"a doubled event": {
			faultyNode{
				bendEvents: func(rs []oncelog.Record) []oncelog.Record {
					again := rs[3]
					again.ID = uint64(len(rs) + 1)
					return append(rs, again)
				},
				bendStats: func(s *oncelog.Stats) { s.Unique++; s.Duplicates-- },
			},
			[]string{"n2 events"},
		},
		"wrong ids": {
			faultyNode{bendEvents: func(rs []oncelog.Record) []oncelog.Record { swap(rs, 5, 6); return rs }},
			[]string{"n2 events"},
		},
		"a gap": {
			faultyNode{bendEvents: func(rs []oncelog.Record) []oncelog.Record { return slices.Delete(rs, 5, 6) }},
			[]string{"n2 events", "n2 ids without gaps", "n2 unique"},
		},
		"an altered payload": {
			faultyNode{bendEvents: func(rs []oncelog.Record) []oncelog.Record {
				rs[8].Payload = []byte(`{}`)
				return rs
			}},
			[]string{"n2 events"},
		},
		"an altered timestamp": {
			faultyNode{bendEvents: func(rs []oncelog.Record) []oncelog.Record {
				rs[8].Timestamp = rs[8].Timestamp.Add(1)
				return rs
			}},
			[]string{"n2 events"},
		},
		"another digest": {
			faultyNode{bendStats: func(s *oncelog.Stats) { s.Digest = "sha256:0" }},
			[]string{"digests"},
		},
		"counters that do not add up": {
			faultyNode{bendStats: func(s *oncelog.Stats) { s.Duplicates++ }},
			[]string{"n2 counters"},
		},
		"events counted twice": {
			faultyNode{bendStats: func(s *oncelog.Stats) { s.Duplicates++; s.Received++ }},
			[]string{"n2 received"},
		},
		"events not counted": {
			faultyNode{bendStats: func(s *oncelog.Stats) { s.Duplicates--; s.Received-- }},
			[]string{"n2 received"},
		},
		"a broken stream": {
			faultyNode{failEvents: errors.New("cut off")},
			[]string{"n2 readable"},
		},
		"a node that lags": {
			faultyNode{bendStats: func(s *oncelog.Stats) { s.AppliedIndex-- }},
			[]string{"nodes at the same index"},
		},
		"a node that does not answer": {
			faultyNode{failStats: errors.New("refused")},
			[]string{"nodes at the same index", "n2 readable"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				log := newFakeLog()
				load := newLoad(t, log, nil)
				r := load.Run(t.Context())
				tc.bend.fakeLog = log
				nodes := []Node{{"n1", log}, {"n2", &tc.bend}}
				verdict, err := load.Verify(t.Context(), nodes, oncelog.Stats{}, r)
				require.NoError(t, err)
				require.False(t, verdict.OK)
				require.Equal(t, tc.want, failed(verdict), "%+v", verdict)
			})
		})
	}
}

// In each case, receipts are wrong. want lists the checks that must detect it.
func TestVerifyFindsFalseReceipts(t *testing.T) {
	t.Parallel()
	const keysCheck = "each key stored once, under one id"
	for name, tc := range map[string]struct {
		bend func(*oncelog.Receipt)
		want []string
	}{
		"stored twice": {
			func(r *oncelog.Receipt) { r.Status = oncelog.Stored },
			[]string{keysCheck},
		},
		"never stored": {
			func(r *oncelog.Receipt) { r.Status = oncelog.Duplicate },
			[]string{keysCheck},
		},
		"another id in the duplicates": {
			func(r *oncelog.Receipt) {
				if r.Status == oncelog.Duplicate {
					r.ID++
				}
			},
			[]string{keysCheck},
		},
		"a conflict": {
			func(r *oncelog.Receipt) { r.Conflict = r.Status == oncelog.Duplicate },
			[]string{"no conflict"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			log := newFakeLog()
			log.receipt = tc.bend
			// With one request at a time, the receipts are in the order of the log.
			load := newLoad(t, log, func(c *Config) { c.Concurrency = 1 })
			r := load.Run(t.Context())
			verdict, err := load.Verify(t.Context(), []Node{{"n1", log}}, oncelog.Stats{}, r)
			require.NoError(t, err)
			require.Equal(t, tc.want, failed(verdict), "%+v", verdict)
		})
	}
}

// A client may have lost as many receipts with the status "stored" as it has retried events.
func TestVerifyAllowsForResends(t *testing.T) {
	t.Parallel()
	log := newFakeLog()
	lost := 0
	log.receipt = func(r *oncelog.Receipt) {
		if r.Status == oncelog.Stored && lost < 5 {
			lost++
			r.Status = oncelog.Duplicate
			log.resent.Add(1)
			log.received++
		}
	}
	load := newLoad(t, log, func(c *Config) { c.Batch = 1 })
	r := load.Run(t.Context())
	require.Equal(t, int64(5), r.Resent)
	verdict, err := load.Verify(t.Context(), []Node{{"n1", log}}, oncelog.Stats{}, r)
	require.NoError(t, err)
	require.True(t, verdict.OK, verdict)
	r.ResentEvents = 4
	verdict, err = load.Verify(t.Context(), []Node{{"n1", log}}, oncelog.Stats{}, r)
	require.NoError(t, err)
	require.Equal(t, []string{"each key stored once, under one id", "n1 received"}, failed(verdict))
}

func TestVerifyWaitsForSlowNodes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		log := newFakeLog()
		load := newLoad(t, log, nil)
		r := load.Run(t.Context())
		begin := time.Now()
		behind := &faultyNode{fakeLog: log, bendStats: func(s *oncelog.Stats) {
			if time.Since(begin) < 10*time.Second {
				s.AppliedIndex--
			}
		}}
		verdict, err := load.Verify(t.Context(), []Node{{"n1", log}, {"n2", behind}}, oncelog.Stats{}, r)
		require.NoError(t, err)
		require.True(t, verdict.OK, verdict)
		require.GreaterOrEqual(t, time.Since(begin), 10*time.Second)
	})
}

// laggingNode lacks the last event until caughtUp. A linearizable read makes it catch up
// immediately.
type laggingNode struct {
	*fakeLog
	caughtUp time.Time
}

// Stats implements [Reader].
func (n *laggingNode) Stats(ctx context.Context, c oncelog.Consistency) (oncelog.Stats, error) {
	if c == oncelog.Linearizable {
		n.caughtUp = time.Now()
	}
	s, err := n.fakeLog.Stats(ctx, c)
	if time.Now().Before(n.caughtUp) {
		s.AppliedIndex--
		s.Unique--
		s.Received--
	}
	return s, err
}

// If all followers are equally far behind, no event is lost.
func TestVerifyWaitsForNodesThatLagTogether(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		log := newFakeLog()
		load := newLoad(t, log, nil)
		r := load.Run(t.Context())
		one, two := &laggingNode{log, time.Now().Add(time.Second)}, &laggingNode{log, time.Now().Add(time.Second)}
		verdict, err := load.Verify(t.Context(), []Node{{"n1", one}, {"n2", two}}, oncelog.Stats{}, r)
		require.NoError(t, err)
		require.True(t, verdict.OK, verdict)
	})
}

func TestVerifyNeedsALedgerAndNodes(t *testing.T) {
	t.Parallel()
	log := newFakeLog()
	load := newLoad(t, log, func(c *Config) { c.Verify = false })
	r := load.Run(t.Context())
	_, err := load.Verify(t.Context(), []Node{{"n1", log}}, oncelog.Stats{}, r)
	require.ErrorIs(t, err, errNotKept)

	load = newLoad(t, log, nil)
	r = load.Run(t.Context())
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	verdict, err := load.Verify(ctx, nil, oncelog.Stats{}, r)
	require.NoError(t, err)
	require.Contains(t, strings.Join(failed(verdict), " "), "nodes at the same index")
}

func TestBaselineAsksTheNext(t *testing.T) {
	t.Parallel()
	log := newFakeLog()
	others(log, 3)
	dead := &faultyNode{fakeLog: log, failStats: oncelog.ErrUnavailable}
	stats, err := Baseline(t.Context(), []Node{{"n1", dead}, {"n2", log}})
	require.NoError(t, err)
	require.Equal(t, uint64(3), stats.Unique)
	_, err = Baseline(t.Context(), []Node{{"n1", dead}})
	require.ErrorIs(t, err, oncelog.ErrUnavailable)
}

// A paused node accepts connections but doesn't respond.
func TestBaselineDoesNotWaitForASilentNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		log := newFakeLog()
		others(log, 3)
		stats, err := Baseline(t.Context(), []Node{{"n1", &silentNode{log}}, {"n2", log}})
		require.NoError(t, err)
		require.Equal(t, uint64(3), stats.Unique)
	})
}

func TestBaselineWaitsForANodeThatIsStarting(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		log := newFakeLog()
		others(log, 3)
		stats, err := Baseline(t.Context(), []Node{{"n1", &startingNode{log, time.Now().Add(8 * time.Second)}}})
		require.NoError(t, err)
		require.Equal(t, uint64(3), stats.Unique)
		_, err = Baseline(t.Context(), []Node{{"n1", &silentNode{log}}})
		require.ErrorIs(t, err, context.DeadlineExceeded)
	})
}

// startingNode responds once it's ready.
type startingNode struct {
	*fakeLog
	ready time.Time
}

func (n *startingNode) Stats(ctx context.Context, c oncelog.Consistency) (oncelog.Stats, error) {
	sleep.For(ctx, time.Until(n.ready))
	if err := ctx.Err(); err != nil {
		return oncelog.Stats{}, err
	}
	return n.fakeLog.Stats(ctx, c)
}

type silentNode struct{ *fakeLog }

func (*silentNode) Stats(ctx context.Context, _ oncelog.Consistency) (oncelog.Stats, error) {
	<-ctx.Done()
	return oncelog.Stats{}, ctx.Err()
}

// Events that retention has removed aren't lost. Other missing events are.
func TestVerifyAfterRetention(t *testing.T) {
	t.Parallel()
	log := newFakeLog()
	load := newLoad(t, log, nil)
	before, err := log.Stats(t.Context(), oncelog.Stale)
	require.NoError(t, err)
	r := load.Run(t.Context())
	log.removed = 300
	verdict, err := load.Verify(t.Context(), []Node{{"n1", log}}, before, r)
	require.NoError(t, err)
	require.True(t, verdict.OK, verdict)
	require.Contains(t, fmt.Sprint(verdict), "300 removed by retention, 0 lost")
	holed := &faultyNode{fakeLog: log, bendEvents: func(rs []oncelog.Record) []oncelog.Record { return slices.Delete(rs, 5, 6) }}
	verdict, err = load.Verify(t.Context(), []Node{{"n1", holed}}, before, r)
	require.NoError(t, err)
	require.Equal(t, []string{"n1 events"}, failed(verdict))
}
