package lineage

import (
	"cmp"
	"os"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// seedsVariable is how many seeds each simulation runs with.
const seedsVariable = "ONCELOG_SEEDS"

// simulate runs a story with many seeds. It begins with a log of three nodes that accepts events.
func simulate(t *testing.T, story func(w *world, first *simLog)) {
	t.Helper()
	seeds, err := strconv.ParseUint(cmp.Or(os.Getenv(seedsVariable), strconv.Itoa(testenv.Cases(20))), 10, 64)
	require.NoError(t, err, seedsVariable)
	for seed := range seeds {
		w := newWorld(t, seed)
		first := w.newLog("first", 3, nil)
		first.published = true
		w.start(first.nodes...)
		w.run(5 * time.Second)
		w.check(first.acknowledged > 0, "a log accepts events")
		story(w, first)
	}
}

// someNodes returns 1 or 3.
func (w *world) someNodes() int { return 1 + 2*w.random.IntN(2) }

// Whatever happens after a drill has stepped back, it accepts nothing, and production continues.
func TestSimulatedDrillStaysBack(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	simulate(t, func(w *world, production *simLog) {
		production.published = w.random.IntN(2) == 0
		drill := w.newLog("drill", w.someNodes(), production)
		if w.random.IntN(2) == 0 { // it was tried out where it couldn't reach production
			w.cut, drill.published = true, true
			w.start(drill.nodes...)
			w.run(5 * time.Second)
			w.kill(drill.nodes...)
			w.run(memory)
		}
		w.cut, drill.published, drill.acknowledged = false, true, 0
		w.start(drill.nodes[len(drill.nodes)/2:]...) // one of three nodes misses the decision
		w.run(5 * time.Second)
		w.check(drill.isFenced(), "the drill steps back")
		w.disturb(20)
		w.heal()
		w.check(drill.acknowledged == 0, "the drill accepts nothing")
		w.check(production.accepts() && !production.isFenced(), "production accepts events")
	})
}

// A drill that nobody publishes to never stops production, even if it has never met production.
func TestSimulatedDrillYieldsEvenIfItWasOpenFirst(t *testing.T) {
	t.Parallel()
	simulate(t, func(w *world, production *simLog) {
		drill := w.newLog("drill", w.someNodes(), production)
		w.run(time.Second)
		w.kill(production.nodes...)
		w.start(drill.nodes...)
		w.run(5 * time.Second)
		w.check(drill.accepts(), "the drill is open first")
		w.disturb(10)
		w.heal()
		w.check(production.accepts() && !production.isFenced(), "production accepts events")
		w.check(!drill.accepts(), "the drill yields")
	})
}

// restore replaces a log whose machines have died, and returns the new log once it accepts events.
func (w *world) restore(old *simLog, nodes int) *simLog {
	restored := w.newLog("restored", nodes, old)
	restored.published = true
	w.run(w.upTo(time.Second))
	w.kill(old.nodes...)
	old.acknowledged = 0
	w.start(restored.nodes...)
	w.run(5 * time.Second)
	w.check(restored.acknowledged > 0, "the restored log accepts events")
	return restored
}

// The old machines return while new nodes copy the restored log. They never accept events again.
func TestSimulatedOldMachinesStayBackWhileNodesCopy(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	simulate(t, func(w *world, old *simLog) {
		restored := w.restore(old, 1)
		joiners := []*simNode{w.addNode(restored), w.addNode(restored)}
		for _, n := range joiners {
			n.copying = true
		}
		w.boot(2*time.Second, append(joiners, old.nodes[w.random.IntN(2):]...)...)
		w.run(3 * time.Second)
		for _, n := range joiners {
			w.disturb(8)
			n.copying = false
		}
		w.heal()
		w.check(old.acknowledged == 0, "the old log accepts nothing")
		w.check(restored.accepts() && !restored.isFenced(), "the restored log accepts events")
	})
}

// After a crash, the restored log's stores lack its events, and the two logs have never met.
func TestSimulatedLogsStartTogether(t *testing.T) {
	t.Parallel()
	simulate(t, func(w *world, old *simLog) {
		restored := w.restore(old, w.someNodes())
		w.kill(restored.nodes...)
		w.boot(tick, w.all()...)
		w.heal()
		w.check(old.acknowledged == 0, "the old log accepts nothing")
		w.check(restored.accepts(), "the restored log accepts events")
	})
}

// The wrong log has won, and a person corrects that. The decision holds like any other.
func TestSimulatedPersonLiftsAFence(t *testing.T) {
	testenv.SkipShort(t)
	t.Parallel()
	simulate(t, func(w *world, old *simLog) {
		restored := w.restore(old, w.someNodes())
		w.heal()
		asked := old.nodes[w.random.IntN(3)]
		_, err := asked.state.Lift(w.now, false)
		require.ErrorIs(t, err, oncelog.ErrRefused, "the other log is accepting events")

		w.kill(restored.nodes...)
		w.run(mostLate + validity + time.Second)
		other, err := asked.state.Lift(w.now, false)
		require.NoError(t, err)
		require.Equal(t, restored.id, other)
		w.step(asked)
		w.run(3 * time.Second)
		w.check(old.accepts(), "the log continues")

		w.start(restored.nodes...)
		restored.acknowledged = 0
		w.run(3 * time.Second)
		w.disturb(10)
		w.heal()
		w.check(old.accepts() && restored.acknowledged == 0, "the other log stays back")
	})
}

// Whatever happens, a log is left that accepts events. If both do, both report it, and neither stops.
func TestSimulatedLogsNeverBothStop(t *testing.T) {
	t.Parallel()
	simulate(t, func(w *world, first *simLog) {
		second := w.newLog("second", w.someNodes(), first)
		first.published, second.published = w.random.IntN(2) == 0, w.random.IntN(2) == 0
		w.cut = w.random.IntN(2) == 0
		w.disturb(w.random.IntN(20))
		w.heal()
		w.check(first.accepts() || second.accepts(), "a log accepts events")
		if first.accepts() && second.accepts() {
			w.run(memory)
			w.check(first.accepts() && second.accepts(), "neither log stops")
			w.check(first.leader.state.Warning != "" && second.leader.state.Warning != "", "both logs report it")
		}
	})
}
