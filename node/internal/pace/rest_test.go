package pace

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// clog makes the leader's own work fill the queues of its links, for a number of seconds.
func (w *world) clog(seconds int, narrow, queue time.Duration) {
	w.run(seconds, func(m []machine) {
		for i := range m {
			m[i].narrow = narrow
		}
		m[w.leader].delay = queue
	})
}

// leadWell causes a handover, and then lets the new leader prove itself with a condition of all machines.
func (w *world) leadWell(condition func([]machine)) {
	w.run(keptRounds, condition)
	w.run(keptRounds, func(m []machine) {
		condition(m)
		m[0].disk = time.Second / 2
	})
	w.run(provingRounds+keptRounds, condition)
}

// A change of the wait after a handover must pass all of these cases together. Add the case that it's made for.
func TestWhichLeadersWaitAfterAHandover(t *testing.T) {
	t.Parallel()
	healthy := func([]machine) {}
	laterFault := func(condition func([]machine), fault func(*machine)) func(*world) {
		return func(w *world) {
			w.leadWell(condition)
			second := w.leader
			w.run(mostRounds, func(m []machine) {
				condition(m)
				fault(&m[second])
			})
		}
	}
	threeRegions := func(m []machine) {
		for i := range m {
			m[i].delay = 30 * ms
		}
	}
	// afterALag is like laterFault, but all links lag for 5 s just after the first handover.
	afterALag := func(fault func(*machine)) func(*world) {
		return func(w *world) {
			for w.leader == 0 {
				w.run(1, func(m []machine) { m[0].disk = time.Second / 2 })
			}
			second := w.leader
			w.run(5, threeRegions)
			w.run(provingRounds+keptRounds, healthy)
			w.run(mostRounds, func(m []machine) { fault(&m[second]) })
		}
	}
	for _, test := range []struct {
		name      string
		run       func(*world)
		handovers int
	}{
		{"a slow disk follows the leader", func(w *world) { w.run(60, func(m []machine) { m[w.leader].disk = 100 * ms }) }, 1},
		{"clogged links follow the leader", func(w *world) { w.clog(60, 0, 100*ms) }, 1},
		{"all links are narrow, and their queues vary", func(w *world) {
			for range 4 {
				w.clog(keptRounds, 45*ms, 200*ms)
				w.clog(provingRounds+keptRounds, 45*ms, 60*ms)
			}
		}, 1},
		{"a leader with clogged links loses its lease, and is elected again", func(w *world) {
			w.clog(30, 0, 200*ms)
			second := w.leader
			w.leader = 0
			w.run(1, func(m []machine) { m[second].delay = 200 * ms })
			w.leader = second
			w.clog(30, 0, 200*ms)
		}, 1},
		{"the next leader's disk fails later", laterFault(healthy, func(m *machine) { m.disk = 100 * ms }), 2},
		{"its links become slow later", laterFault(healthy, func(m *machine) { m.delay = 100 * ms }), 2},
		{"it loses packets later", laterFault(healthy, func(m *machine) { m.loss = 1 }), 2},
		{"it loses a link later", laterFault(healthy, func(m *machine) { m.cutFrom = []int{0} }), 2},
		{"its disk fails later, in one of three regions", laterFault(threeRegions, func(m *machine) { m.disk = 500 * ms }), 2},
		{"its disk fails later, after a lag", afterALag(func(m *machine) { m.disk = 100 * ms }), 2},
		{"it waits for a CPU later, after a lag", afterALag(func(m *machine) { m.stall = 100 * ms }), 2},
		{"it loses a link later, after a lag", afterALag(func(m *machine) { m.cutFrom = []int{0} }), 2},
		{"its links become slow later, after a lag", afterALag(func(m *machine) { m.delay = 100 * ms }), 1},
		{"all links are narrow, and the next leader's disk fails later", func(w *world) {
			w.clog(keptRounds, 45*ms, 200*ms)
			w.clog(provingRounds+keptRounds, 45*ms, 60*ms)
			second := w.leader
			w.run(mostRounds, func(m []machine) {
				for i := range m {
					m[i].narrow = 45 * ms
				}
				m[second].disk = 500 * ms
			})
		}, 2},
		{"a distant node has taken over during a fault", func(w *world) {
			far := func(m []machine) { m[2].delay = 64 * ms }
			w.run(keptRounds, far)
			w.run(5, func(m []machine) {
				far(m)
				m[0].cutFrom = []int{1}
			})
			w.run(15, far)
		}, 2},
	} {
		t.Run(test.name, func(t *testing.T) {
			simulate(t, []int{3}, func(t *testing.T, w *world) {
				test.run(w)
				require.Len(t, w.attempts, test.handovers)
			})
		})
	}
}
