package pace

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// outliers describes a disk where a share of the writes takes long.
type outliers struct {
	share float64
	took  time.Duration
}

func (o outliers) String() string { return fmt.Sprintf("%g%% take %s", 100*o.share, o.took) }

// freezes describes a disk that stops for some length of time at the start of each period.
type freezes struct{ length, period time.Duration }

// timedDisk passes each of its writes to a real Timer. It has its own clock, because a day has up to 86 million writes.
type timedDisk struct {
	outliers
	freezes     freezes
	freezesFrom time.Duration
	timer       *Timer
	random      *rand.Rand
	// every is the time between two requests. Requests that arrive during a write share the next one.
	every time.Duration
	// next is when the write in progress ends, or else when the next one begins.
	now, next, requested time.Duration
	isWriting            bool
	// isOld means that the node reports what version 0.11.0 does.
	isOld bool
}

func newDisks(o outliers, perSecond int) []*timedDisk {
	all := make([]*timedDisk, 3)
	for i := range all {
		// The odd interval moves the writes through all phases of a round.
		d := &timedDisk{outliers: o, timer: NewTimer(scale), every: 997 * ms / time.Duration(perSecond)}
		d.random = rand.New(rand.NewPCG(uint64(i), uint64(perSecond)))
		d.timer.now = func() time.Time { return time.Unix(0, int64(d.now)) }
		all[i] = d
	}
	return all
}

// runRound writes for one round.
func (d *timedDisk) runRound() {
	end := d.now + scale.Round
	for ; d.next < end; d.isWriting = !d.isWriting {
		d.now = d.next
		if d.isWriting {
			d.timer.End()
			d.next = max(d.now, d.requested)
			continue
		}
		d.timer.Begin(0)
		d.requested = d.now.Truncate(d.every) + d.every
		d.next = d.now + ms/2
		if d.random.Float64() < d.share {
			d.next = d.now + d.took
		}
		if f := d.freezes; f.period > 0 {
			d.next = max(d.next, d.freezesFrom+(d.now-d.freezesFrom).Truncate(f.period)+f.length)
		}
	}
	d.now = end
}

func (d *timedDisk) tally() Tally {
	tally := d.timer.Tally()
	if d.isOld {
		return Tally{Writes: tally.Writes, Long: tally.Long, HadStreak: tally.HadStreak}
	}
	return tally
}

// site judges three voters with steady links, as their leader would.
type site struct {
	judge
	voters []uuid.UUID
	links  []map[uuid.UUID]Link
	// alarms counts the rounds when the status has named a fault.
	handovers, alarms int
}

// newSite puts the last voter at a distance.
func newSite(distance time.Duration) *site {
	a, b, c := uuid.UUID{1}, uuid.UUID{2}, uuid.UUID{3}
	near, far := Link{Trip: ms, Least: ms}, Link{Trip: distance, Least: distance}
	return &site{
		judge: judge{self: a}, voters: []uuid.UUID{a, b, c},
		links: []map[uuid.UUID]Link{{b: near, c: far}, {a: near, c: far}, {a: far, b: far}},
	}
}

// runRound runs the disks for one round, and shows them to each site.
func runRound(all []*timedDisk, sites ...*site) {
	for _, d := range all {
		d.runRound()
	}
	for _, s := range sites {
		s.look(all)
	}
}

func (s *site) look(all []*timedDisk) {
	r := round{Scale: scale, voters: s.voters, reports: make(map[uuid.UUID]Report)}
	for i, d := range all {
		disk := d.timer.Read()
		r.reports[s.voters[i]] = Report{Disk: disk.Mean, DiskAge: disk.Age, Tally: d.tally(), Links: s.links[i], MayLead: true}
	}
	now := all[0].timer.now()
	d := s.step(observation{at: now, round: r, leads: true})
	found := newFindings(&s.judge, d)
	if slices.ContainsFunc(s.voters, func(id uuid.UUID) bool {
		return isFault(found.slow[id]) || s.history.slowDisk(id) != nil
	}) {
		s.alarms++
	}
	if len(d.successors) > 0 {
		s.handovers++
		s.judge = judge{self: d.successors[0], history: s.history, restUntil: now.Add(restTime)}
	}
}

// Each case runs for five minutes. With ONCELOG_DAYS=2, it runs for two days.
func TestOutliersOfEqualDisksAreNoFault(t *testing.T) {
	t.Parallel()
	days, _ := strconv.Atoi(os.Getenv("ONCELOG_DAYS"))
	for _, o := range []outliers{
		{0.05, 30 * ms}, {0.01, 60 * ms}, {0.01, 200 * ms}, {0.001, 100 * ms}, {0.001, 500 * ms}, {0.001, time.Second},
	} {
		for _, perSecond := range []int{1, 10, 100, 1000} {
			t.Run(fmt.Sprintf("%s at %d a second", o, perSecond), func(t *testing.T) {
				all, one, two := newDisks(o, perSecond), newSite(ms), newSite(64*ms)
				for range max(300, days*24*3600) {
					runRound(all, one, two)
				}
				t.Logf("in one region and in two: %d and %d handovers, %d and %d s with a fault in the status",
					one.handovers, two.handovers, one.alarms, two.alarms)
				require.LessOrEqual(t, max(one.handovers, two.handovers), days)
				require.LessOrEqual(t, max(one.alarms, two.alarms), days*keptRounds)
			})
		}
	}
}

// A change of the rule for outliers must pass all of these cases, and the test above. Add the case that it's made for.
func TestWhichDisksAreSlow(t *testing.T) {
	t.Parallel()
	const never = 0
	noise := outliers{0.02, 30 * ms}
	for _, test := range []struct {
		// All disks have common. The leader's disk gets the fault or the freezes, or writes ten times as often.
		common, fault outliers
		freezes       freezes
		writesMore    bool
		// othersAreOld means that the followers run version 0.11.0.
		othersAreOld bool
		perSecond    int
		// rounds is how soon the leader must hand over.
		rounds int
	}{
		{fault: outliers{1, 50 * ms}, perSecond: 200, rounds: 3},
		{fault: outliers{1, 500 * ms}, perSecond: 200, rounds: 3},
		{fault: outliers{1, time.Minute}, perSecond: 200, rounds: 3},
		{fault: outliers{0.2, 100 * ms}, perSecond: 200, rounds: 3},
		{fault: outliers{1, 50 * ms}, perSecond: 2, rounds: 3},
		{freezes: freezes{1900 * ms, 6 * time.Second}, perSecond: 200, rounds: 7},
		// At first, these look like outliers.
		{fault: outliers{1, 50 * ms}, perSecond: 1, rounds: 5},
		{fault: outliers{0.01, 400 * ms}, perSecond: 200, rounds: 20},
		{freezes: freezes{time.Second, 3 * time.Second}, perSecond: 200, rounds: 12},
		{common: noise, freezes: freezes{time.Second, 3 * time.Second}, perSecond: 10, rounds: 12},
		{common: noise, freezes: freezes{time.Second, 3 * time.Second}, perSecond: 200, rounds: 12},
		{common: noise, freezes: freezes{time.Second, 3 * time.Second}, perSecond: 1000, rounds: 12},
		{common: noise, freezes: freezes{400 * ms, 1200 * ms}, perSecond: 200, rounds: 15},
		{fault: outliers{1, 50 * ms}, othersAreOld: true, perSecond: 200, rounds: 3},
		// These aren't faults.
		{common: outliers{0.001, time.Second}, othersAreOld: true, perSecond: 200, rounds: never},
		{common: outliers{0.01, 100 * ms}, writesMore: true, perSecond: 10, rounds: never},
		{common: outliers{0.002, time.Second}, writesMore: true, perSecond: 10, rounds: never},
		{common: noise, freezes: freezes{time.Second, 30 * time.Second}, perSecond: 200, rounds: never},
	} {
		all, s := newDisks(test.common, test.perSecond), newSite(ms)
		if test.writesMore {
			all[0].every /= 10
		}
		all[1].isOld, all[2].isOld = test.othersAreOld, test.othersAreOld
		before := keptRounds
		if test.common.share > 0 {
			before = fadingRounds // a tally that is full of outliers must not hide the fault
		}
		for range before {
			runRound(all, s)
		}
		all[0].outliers, all[0].freezes = cmp.Or(test.fault, test.common), test.freezes
		all[0].freezesFrom = all[0].now
		for range cmp.Or(test.rounds, 600) {
			runRound(all, s)
		}
		if test.rounds == never {
			assert.Zero(t, s.alarms, "%+v", test)
			continue
		}
		assert.Equal(t, 1, s.handovers, "%+v", test)
	}
}
