package nemesis

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/oncelog/oncelog/cluster/internal/history"
)

// coverage adds up what the seeds of a run have done. add is safe for concurrent use.
type coverage struct {
	// mu guards the other fields.
	mu                       sync.Mutex
	seeds, operations        int
	virtual, longestWait     time.Duration
	features, faults, states counts
}

type counts map[string]int

func (c *counts) add(more map[string]int) {
	if *c == nil {
		*c = make(counts)
	}
	for name, count := range more {
		(*c)[name] += count
	}
}

func (c counts) total() (total int) {
	for _, count := range c {
		total += count
	}
	return total
}

func (c counts) String() string {
	var lines strings.Builder
	for _, name := range slices.Sorted(maps.Keys(c)) {
		fmt.Fprintf(&lines, "%8d  %s\n", c[name], name)
	}
	return lines.String()
}

// addRun adds what all simulations have in common. The caller must hold mu.
func (c *coverage) addRun(s *simulation) {
	c.seeds++
	c.operations += len(s.traffic.All())
	c.virtual += s.traffic.elapsed()
	c.longestWait = max(c.longestWait, s.longestWait)
	for _, f := range s.features {
		c.features.add(counts{f.name: 1})
	}
	c.faults.add(s.faults)
}

func (c *coverage) add(s *simulation) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.addRun(s)
	c.states.add(s.watcher.states())
	c.states.add(s.clientStates())
	if s.calendar != nil {
		c.features.add(counts{"test clock": 1})
		c.states.add(s.calendar.states())
	}
}

// clientStates counts the rare states that the clients have seen.
func (w *workload) clientStates() counts {
	return counts{
		"a limit refuses an event":           w.traffic.Count(history.Refused),
		"a hold finds no room":               w.traffic.Count(history.NoRoom),
		"a hold has another holder":          w.traffic.Count(history.Taken),
		"a read finds a window expired":      w.rates.gone,
		"a read finds events removed by age": int(w.aging.removed.Load()),
		"a retry's key has expired":          w.shipper.tooOld,
		"a worker repeats an event":          w.team.repeated,
		"a worker gives lanes back":          int(w.team.givenBack.Load()),
		"a worker misses its claim's number": int(w.team.lost.Load()),
		"a postponed job is woken":           int(w.appointments.woken.Load()),
		"a claim meets a pause":              int(w.reminders.pausedClaims.Load()),
		"a dead letter is retried":           int(w.reminders.retried.Load()),
		"a delayed consumer is moved back":   int(w.reminders.moved.Load()),
		"a rebuilt balance is read":          w.wallets.rebuiltReads,
		"a refund's outcome is unknown":      int(w.refunds.unknown.Load()),
		"a query uses the index":             w.lookups.compared,
		"a total uses columns":               w.reports.covered,
		"a view starts over":                 w.viewing.rebuilt,
		"a restore is compared":              w.restores.compared,
	}
}

// missed returns the rare states that no seed has reached.
func (c *coverage) missed() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(c.states)), func(state string) bool { return c.states[state] > 0 })
}

func (c *coverage) report(cpu time.Duration) string {
	return fmt.Sprintf(`what the run has covered
seeds with each feature:
%sfaults:
%srare states:
%s%d seeds, %s of virtual time, %d operations
%d faults, %.0f per CPU minute
the longest wait for a healthy majority: %s`,
		c.features, c.faults, c.states, c.seeds, c.virtual.Round(time.Second), c.operations,
		c.faults.total(), float64(c.faults.total())/cpu.Minutes(), c.longestWait.Round(time.Millisecond))
}

// cpuTime returns the CPU time that this process has used.
func cpuTime() time.Duration {
	var usage syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage) // It only fails for wrong arguments.
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}
