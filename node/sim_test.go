package node

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// Whole nodes run under load on virtual time, while their machines lose power, their disks are slow or full, and
// their network splits. They must lose nothing that they have acknowledged, and serve again soon.
//
// A seed picks the sizes and the faults. It can't pick the order of goroutines, so a failure may take a few runs to repeat.
func TestSimulatedDisks(t *testing.T) {
	t.Parallel()
	var struck, reached tally
	isLong := testenv.Simulate(t, 3, func(t *testing.T, seed uint64) {
		w := newWorld(t, seed, drawShape(seed), &reached)
		faults := w.drawFaults()
		for range 4 {
			for range 1 + w.random.IntN(4) {
				fault := pick(w.random, faults...)
				fault.strike(w)
				struck.add(fault.name)
				time.Sleep(upTo(w.random, pick(w.random, 50*time.Millisecond, time.Second, 4*time.Second)))
			}
			w.heal(w.random.IntN(w.nodes/2 + 1))
			w.clients.requireService()
		}
		w.heal(0)
		w.clients.requireService()
		w.clients.requireNothingLost()
	})
	t.Logf("faults:\n%srare states:\n%s", &struck, &reached)
	if !isLong || t.Failed() {
		return
	}
	for _, state := range rareStates {
		assert.Positive(t, reached.counts[state], "never reached: %s", state)
	}
}

// largeBytes is so large that a leader needs several requests for a dozen entries.
const largeBytes = 256 << 10

// longTrail is more than a seed publishes, so a node with that many TrailingBytes never truncates its Raft log.
const longTrail = 1 << 30

func drawShape(seed uint64) shape {
	random := rand.New(rand.NewPCG(seed, 0))
	s := shape{
		nodes:          pick(random, 1, 3, 3, 3, 5),
		payloadBytes:   pick(random, 100, 100, 6<<10, largeBytes), // one page of the journal, several, or too many
		disableJournal: random.IntN(4) == 0,
		trailingBytes:  pick[int64](random, 1, longTrail),
		catchUpBytes:   pick[int64](random, -1, 1<<30),
		hasOutliers:    random.IntN(2) == 0,
	}
	s.snapshotBytes = min(int64(s.payloadBytes)*pick[int64](random, 4, 20)+8<<10, 2*largeBytes)
	return s
}

// drawFaults returns a few kinds of faults, because runs with all of them look alike.
func (w *world) drawFaults() []simFault {
	faults := slices.DeleteFunc(slices.Clone(simFaults), func(f simFault) bool { return !f.suits(w.shape) })
	w.random.Shuffle(len(faults), func(i, j int) { faults[i], faults[j] = faults[j], faults[i] })
	return faults[:3+w.random.IntN(3)]
}

// The rare states, which a long run must reach.
const (
	tornRecord      = "the power failed during a record of the journal"
	lostNewLeader   = "the power failed right after an election"
	interruptedCopy = "the power failed during a copy"
	installedCopy   = "a node installed a copy"
	truncatedLog    = "a Raft log was truncated"
	replacedTail    = "a leader replaced the end of a Raft log"
	appliedRetry    = "a retried event had been stored"
	rejectedEvent   = "a nearly full disk rejected an event"
	stoppedNode     = "a full disk stopped a node"
	slowRead        = "a table was read from a slow disk"
	absentMinority  = "a majority recovered without the other nodes"
)

var rareStates = []string{
	tornRecord, lostNewLeader, interruptedCopy, installedCopy, truncatedLog, replacedTail,
	appliedRetry, rejectedEvent, stoppedNode, slowRead, absentMinority,
}

// tally counts what has happened in all seeds.
type tally struct {
	// mu guards counts.
	mu     sync.Mutex
	counts map[string]int
}

func (t *tally) add(what string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.counts == nil {
		t.counts = make(map[string]int)
	}
	t.counts[what]++
}

func (t *tally) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	var text strings.Builder
	for _, what := range slices.Sorted(maps.Keys(t.counts)) {
		fmt.Fprintf(&text, "%8d  %s\n", t.counts[what], what)
	}
	return text.String()
}
