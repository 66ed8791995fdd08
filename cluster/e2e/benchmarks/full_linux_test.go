//go:build long

package benchmarks

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/sleep"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
)

// percentVariable is how full BenchmarkFullNode makes its node. The default is 100.
const percentVariable = "ONCELOG_PERCENT"

// A node gets as much of one kind of state as it accepts. Next to two busy programs, it then restarts after
// a crash, sends a snapshot to a new node, and runs the commands that remove the state. No node may stop.
//
//	go test -tags long ./cluster/e2e/benchmarks -run '^$' -bench FullNode -benchtime 1x -timeout 0
func BenchmarkFullNode(b *testing.B) {
	for _, kind := range []struct {
		name  string
		limit int
		// fill adds that much state, and returns the function that removes it.
		fill func(f *fullNode, size int) (remove func())
	}{
		{"holds-1-limit", oncelog.MaxHolds, func(f *fullNode, n int) func() { return f.holds(n, 1, "customer") }},
		{"holds-8-limits", oncelog.MaxHolds, func(f *fullNode, n int) func() { return f.holds(n, oncelog.MaxLimits, "customer") }},
		{"holds-4-fields", oncelog.MaxHolds, func(f *fullNode, n int) func() {
			return f.holds(n, oncelog.MaxLimits, "customer", "model", "status", "source")
		}},
		{"rows", 10_000_000, (*fullNode).rows}, // rows have no limit
		{"consumers", oncelog.MaxConsumers, (*fullNode).consumers},
		{"topics", 100_000, (*fullNode).topics},
		{"erasures", oncelog.MaxErased, (*fullNode).erasures},
	} {
		b.Run(kind.name, func(b *testing.B) {
			f := startFullNode(b)
			var remove func()
			f.phase("fill", func() { remove = kind.fill(f, kind.limit/100*benchSize(b, percentVariable, 100)) })
			for range rig.BusyProcesses {
				rig.StartBusy(b)
			}
			f.phase("restart", f.restart)
			f.phase("snapshot", f.sendSnapshot)
			f.phase("remove", func() { remove(); rig.AwaitPurged(b, f.Cluster) })
		})
	}
}

// fullNode is a cluster of one node, which a second one joins later.
type fullNode struct {
	*subject
	b *testing.B
}

func startFullNode(b *testing.B) *fullNode {
	c, err := cluster.StartProcesses(b.Context(), nodetest.Program(b), cluster.Options{Nodes: 1, Joiners: 1, Timeout: 2 * rig.Patience, Dir: b.TempDir(), SlowHandover: true})
	require.NoError(b, err)
	b.Cleanup(func() { require.NoError(b, c.Close()) })
	return &fullNode{&subject{Cluster: c, log: c.Nodes()[0].Client(), leader: c.Nodes()[0].Addresses().HTTP}, b}
}

// phase reports how long it takes until all nodes have done some work, and the most memory that a node has
// used since it started.
func (f *fullNode) phase(name string, work func()) {
	begin := time.Now()
	work()
	f.do("an event", func(ctx context.Context) error { return errorOf(f.log.Publish(ctx, rig.Event("t0", name))) })
	stats, err := f.WaitCaughtUp(f.b.Context())
	require.NoError(f.b, err)
	for _, n := range f.Nodes() {
		require.Equal(f.b, rig.Started(n), n.Alive(), "%s: %v", n, n.Err())
	}
	require.Equal(f.b, stats[0].Digest, stats[len(stats)-1].Digest)
	f.b.ReportMetric(time.Since(begin).Seconds(), "s-"+name)
	f.b.ReportMetric(f.peakMiB(f.b), "MiB-"+name)
}

// do repeats a request until it succeeds, because a busy node may not respond in time.
func (f *fullNode) do(what string, request func(context.Context) error) {
	require.NoError(f.b, f.Await(f.b.Context(), what, func(context.Context) error {
		if err := request(f.b.Context()); !errors.Is(err, oncelog.ErrNotFound) { // else an earlier attempt has removed it
			return err
		}
		return nil
	}))
}

func errorOf[T any](_ T, err error) error { return err }

func (f *fullNode) restart() {
	require.NoError(f.b, f.Nodes()[0].Kill())
	require.NoError(f.b, f.Nodes()[0].Start())
	require.NoError(f.b, f.WaitReady(f.b.Context()))
}

func (f *fullNode) sendSnapshot() {
	f.erase(oncelog.Erasure{Refused: true}) // this empties the Raft log
	rig.AwaitPurged(f.b, f.Cluster)
	require.NoError(f.b, f.Nodes()[1].Start())
	require.NoError(f.b, f.WaitReady(f.b.Context()))
	f.do("the snapshot", func(context.Context) error {
		installed, err := rig.CountLogged(f.Nodes()[1], rig.SnapshotInstalled)
		if err == nil && installed == 0 {
			err = errors.New("the new node hasn't installed any")
		}
		return err
	})
}

func (f *fullNode) erase(e oncelog.Erasure) {
	f.do("an erasure", func(ctx context.Context) error { return errorOf(f.log.Erase(ctx, e)) })
}

func (f *fullNode) forget(meter, where string) {
	f.do("rows to be forgotten", func(ctx context.Context) error { return errorOf(f.log.ForgetRows(ctx, meter, []string{where})) })
}

func (f *fullNode) removeMeter(name string) {
	f.do("a meter's removal", func(ctx context.Context) error { return f.log.RemoveMeter(ctx, name) })
}

// post sends n items in batches.
func (f *fullNode) post(path string, n int, appendItem func(dst []byte, number int64) []byte) {
	w := f.posting(1, batchEvents, path, func(dst []byte) []byte {
		for range batchEvents {
			dst = appendItem(append(dst, ','), f.sent.Add(1))
		}
		dst[0] = '['
		return append(dst, ']')
	})
	w.most = int64(n)
	require.NoError(f.b, w.run(f.b.Context()))
}

// holds gives each hold its own row in each meter.
func (f *fullNode) holds(n, meters int, by ...string) (remove func()) {
	var limits []string
	for i := range meters {
		m := tokensMeter
		m.Name, m.By = fmt.Sprint("m", i), by
		f.create(f.b, m)
		limits = append(limits, fmt.Sprintf("%q:%s", m.Name, plenty))
	}
	place := func(count int, ttl time.Duration) {
		rest := fmt.Sprintf(`,"holder":"h","ttl":%.0f,"limits":{%s}}`, ttl.Seconds(), strings.Join(limits, ","))
		f.post("/holds/batch", count, func(dst []byte, number int64) []byte {
			dst = appendEvent(dst, number, n, "")
			return append(dst[:len(dst)-1], rest...)
		})
	}
	place(n, oncelog.MaxHoldTTL)
	f.awaitHolds(n)
	return func() {
		// Settle the first holds, and let others expire in their place.
		const settled = 4 * batchEvents
		f.post("/publish/batch", settled, func(dst []byte, number int64) []byte { return appendEvent(dst, number-int64(n), n, "") })
		place(settled, time.Second)
		f.do("a release", func(ctx context.Context) error {
			return f.log.Release(ctx, oncelog.Key{Topic: rig.UsageTopic, EventID: fmt.Sprint("r", n)}, "h")
		})
		f.forget("m0", "customer=c1")
		f.removeMeter("m0")
		f.awaitHolds(n - settled - 1)
	}
}

func (f *fullNode) awaitHolds(n int) {
	ctx, cancel := context.WithTimeout(f.b.Context(), rig.Patience)
	defer cancel()
	require.NoError(f.b, f.awaitOpenHolds(ctx, func(open int) bool { return open == n }))
}

// rows gives each customer a row. The customer isn't the meter's first field, so a forget must search.
func (f *fullNode) rows(n int) (remove func()) {
	m := tokensMeter
	m.By = []string{"model", "customer"}
	f.create(f.b, m)
	f.fill(f.b, n, n)
	return func() {
		f.forget(tokensMeter.Name, "customer=c1")
		f.removeMeter(tokensMeter.Name)
	}
}

// consumers have the most lanes, topics and conditions. One has dead letters instead.
func (f *fullNode) consumers(n int) (remove func()) {
	f.deadLetters("c0", n*oncelog.MaxDeadLetters/oncelog.MaxConsumers)
	s := oncelog.ConsumerSettings{Lanes: oncelog.MaxLanes}
	for i := range oncelog.MaxConsumerTopics {
		s.Topics = append(s.Topics, fmt.Sprint("t", i))
		s.Where = append(s.Where, fmt.Sprint("f", i, "=", strings.Repeat("x", oncelog.MaxConditionBytes))[:oncelog.MaxConditionBytes])
	}
	for i := 1; i < n; i++ {
		require.NoError(f.b, errorOf(f.log.Consumer(f.b.Context(), fmt.Sprint("c", i), s)))
	}
	return func() {
		f.erase(oncelog.Erasure{IDs: []uint64{1}})
		f.do("a dead letter's removal", func(ctx context.Context) error { return f.log.RemoveDeadLetter(ctx, "c0", 2) })
		for i := range n {
			f.do("a consumer's removal", func(ctx context.Context) error { return f.log.RemoveConsumer(ctx, fmt.Sprint("c", i)) })
		}
	}
}

func (f *fullNode) deadLetters(name string, n int) {
	f.fill(f.b, 1, n)
	c, err := f.log.Consumer(f.b.Context(), name, oncelog.ConsumerSettings{MaxAttempts: 1})
	require.NoError(f.b, err)
	dead := 0
	for claim, err := range c.Claims(f.b.Context(), 1) {
		require.NoError(f.b, err)
		claim.Fail(claim.Events[0].ID, errors.New(strings.Repeat("x", oncelog.MaxReasonBytes)))
		claim.Done()
		if dead++; dead == n {
			break
		}
	}
	state, err := f.log.ConsumerState(f.b.Context(), name)
	require.NoError(f.b, err)
	require.Equal(f.b, n, state.Dead)
}

// topics can't be removed, but their events can.
func (f *fullNode) topics(n int) (remove func()) {
	f.post("/publish/batch", 2*n, func(dst []byte, number int64) []byte {
		const event = `{"topic":"t%d","event_id":"%d","timestamp":%q,"source":"api","payload":{}}`
		return fmt.Appendf(dst, event, number%int64(n), number, usageTime)
	})
	return f.trim
}

// trim has retention remove all but the last event of each topic, and purges them.
func (f *fullNode) trim() {
	f.do("a rule", func(ctx context.Context) error { return f.log.SetRetention(ctx, oncelog.RetentionRule{MaxEvents: 1}) })
	f.do("retention", func(ctx context.Context) error {
		sleep.For(ctx, time.Second) // the list is long
		topics, err := f.log.Topics(ctx)
		if slices.ContainsFunc(topics, func(t oncelog.TopicStats) bool { return t.Retained == t.Count }) {
			return errors.New("a topic still has all its events")
		}
		return err
	})
	f.erase(oncelog.Erasure{Expired: true})
}

// erasures leaves room for one last request. Nothing removes an erasure, but retention removes its events.
func (f *fullNode) erasures(n int) (remove func()) {
	f.fill(f.b, 1, n+batchEvents)
	ids, last := make([]uint64, oncelog.MaxErasureIDs), uint64(0)
	eraseNext := func() {
		for i := range ids {
			last++
			ids[i] = last
		}
		f.erase(oncelog.Erasure{IDs: ids})
	}
	for range n/len(ids) - 1 {
		eraseNext()
	}
	return func() { eraseNext(); f.trim() }
}
