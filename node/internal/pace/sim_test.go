package pace

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

const ms = time.Millisecond

var scale = ScaleOf(500 * ms)

// machine is the condition of a node in one round.
type machine struct {
	// disk is how long a write takes, and delay is added to each round trip.
	disk, delay time.Duration
	// narrow delays the large probes on all links of the node.
	narrow time.Duration
	// stall is added to everything that the node does.
	stall time.Duration
	// loss is the chance that a link of the node has to resend a packet in a round.
	loss float64
	// cutFrom lists the nodes that it can't reach.
	cutFrom []int
	// isOld means that it runs 0.9.0, and isUnfit that it can't lead.
	isDown, dropsFullPackets, isOld, isUnfit bool
	// skipsWrites means that it gets no entries.
	skipsWrites bool
}

// world simulates a cluster in rounds. Each node has its own judge, and only gets the reports that its links carry.
// Node 0 leads first.
type world struct {
	random testenv.Rand
	ids    []uuid.UUID
	judges []*judge
	// faults changes the healthy machines before each round.
	faults func(m []machine)
	isIdle bool
	// failsHandovers keeps the leader in place, and isCopying makes a copy advance.
	failsHandovers, isCopying bool
	// named is the node that a person names before the next round, or -1.
	named int
	// namedDisk describes that node's disk before the round.
	namedDisk Reading

	second, leader int
	commit         uint64
	reports        []Report
	// attempts has the second of each attempt to hand over.
	attempts []int
	// wait is the leader's last reason to wait, and everSlow has the nodes that have ever found themselves slow.
	wait     oncelog.WaitReason
	everSlow map[int]bool
}

// simulate runs a test with two worlds for each number of voters. Each has had ten healthy rounds.
func simulate(t *testing.T, voters []int, test func(t *testing.T, w *world)) {
	t.Helper()
	t.Parallel()
	random := testenv.NewRand(t)
	for _, n := range voters {
		t.Run(fmt.Sprint(n, " voters"), func(t *testing.T) {
			for range 2 {
				w := &world{random: random, named: -1, reports: make([]Report, n), everSlow: make(map[int]bool)}
				for i := range n {
					w.ids = append(w.ids, uuid.UUID{byte(i + 1)})
					w.judges = append(w.judges, &judge{self: w.ids[i]})
				}
				w.run(keptRounds, func([]machine) {})
				test(t, w)
			}
		})
	}
}

var (
	allSizes = []int{2, 3, 4, 5}
	// With two voters, each commit needs both, so neither is the better leader.
	threeOrMore = []int{3, 4, 5}
)

func (w *world) run(seconds int, faults func(m []machine)) {
	w.faults = faults
	for range seconds {
		w.step()
	}
}

func (w *world) now() time.Time { return time.Unix(int64(w.second), 0) }

func (w *world) step() {
	w.second++
	machines := make([]machine, len(w.ids))
	for i := range machines {
		machines[i].disk = ms + w.random.Duration(4*ms)
	}
	w.faults(machines)
	if w.named >= 0 {
		w.namedDisk = Reading{Mean: w.reports[w.named].Disk}
	}
	for i := range machines {
		w.measure(machines, i)
	}
	if !w.isIdle && w.canCommit(machines) {
		w.commit++
	}
	leader := w.leader
	for i := range machines {
		if !machines[i].isDown && !machines[i].isOld {
			w.judge(machines, i, i == leader)
		}
	}
	w.named = -1
}

// carries reports whether small packets get from one node to another.
func carries(m []machine, a, b int) bool {
	return !m[a].isDown && !m[b].isDown && !slices.Contains(m[a].cutFrom, b) && !slices.Contains(m[b].cutFrom, a)
}

func carriesAll(m []machine, a, b int) bool {
	return a == b || carries(m, a, b) && !m[a].dropsFullPackets && !m[b].dropsFullPackets
}

func (w *world) canCommit(m []machine) bool {
	copies := 0
	for i := range m {
		if carriesAll(m, w.leader, i) && m[i].disk < time.Second {
			copies++
		}
	}
	return copies > len(m)/2 && m[w.leader].disk < time.Second
}

func (w *world) measure(m []machine, i int) {
	r := &w.reports[i]
	r.DiskAge += time.Second
	// While the leader's disk stalls, the followers get nothing to write.
	getsEntries := i == w.leader || carriesAll(m, w.leader, i) && m[w.leader].disk < time.Second
	if !w.isIdle && getsEntries && !m[i].skipsWrites {
		r.Disk, r.DiskAge = m[i].disk+m[i].stall, 0
	}
	r.Stall = m[i].stall + w.random.Duration(ms)
	r.MayLead = !m[i].isUnfit
	r.Rest = max(0, w.judges[i].triedAt.Add(restTime).Sub(w.now()))
	r.Links = make(map[uuid.UUID]Link)
	for j, id := range w.ids {
		least := ms/2 + m[i].delay + m[j].delay
		link := Link{Least: least, Trip: least + m[i].stall + m[j].stall + w.random.Duration(2*ms)}
		link.Trip += max(m[i].narrow, m[j].narrow)
		if w.random.Float64() < m[i].loss+m[j].loss {
			link.Trip += 200 * ms
		}
		if !carriesAll(m, i, j) {
			link = Link{Trip: time.Second, Least: time.Second}
		}
		link.Heard = carries(m, i, j)
		if i != j {
			r.Links[id] = link
		}
	}
}

func (w *world) judge(m []machine, i int, leads bool) {
	o := observation{
		at: w.now(), round: round{Scale: scale, voters: w.ids, reports: make(map[uuid.UUID]Report)},
		leads: leads, commit: w.commit, last: w.commit,
	}
	if w.named == i {
		o.named = &w.namedDisk
	}
	if !w.isIdle {
		o.last++
	}
	if w.isCopying {
		o.copied = float64(w.second)
	}
	for j, id := range w.ids {
		if i == j || carries(m, i, j) && !m[j].isOld {
			o.round.reports[id] = w.reports[j]
		}
	}
	d := w.judges[i].step(o)
	if !w.everSlow[i] && w.slowness(i, i) != nil {
		w.everSlow[i] = true
	}
	if !leads {
		return
	}
	w.wait = ""
	if d.wait != nil {
		w.wait = d.wait.Reason
	}
	if len(d.successors) == 0 {
		return
	}
	w.attempts = append(w.attempts, w.second)
	if !w.failsHandovers {
		w.leader = slices.Index(w.ids, d.successors[0])
	}
}

// slowness returns what one node thinks of another.
func (w *world) slowness(observer, node int) *oncelog.Slowness {
	return w.judges[observer].history.slowness(w.ids[node])
}

func (w *world) requireCalm(t *testing.T) {
	t.Helper()
	require.Empty(t, w.attempts)
	require.Empty(t, w.everSlow)
}

// faultsOfOne are the faults that make one node slow, with their causes.
var faultsOfOne = []struct {
	name  string
	cause oncelog.SlowCause
	apply func(m *machine)
}{
	{"slow disk", oncelog.SlowDisk, func(m *machine) { m.disk = 50 * ms }},
	{"very slow disk", oncelog.SlowDisk, func(m *machine) { m.disk = 500 * ms }},
	{"starved CPU", oncelog.SlowCPU, func(m *machine) { m.stall = 60 * ms }},
	{"distance", oncelog.SlowDistance, func(m *machine) { m.delay = 100 * ms }},
	{"packet loss", oncelog.SlowNetwork, func(m *machine) { m.loss = 1 }},
	{"wrong MTU", oncelog.SlowNetwork, func(m *machine) { m.dropsFullPackets = true }},
}
