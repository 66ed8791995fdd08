package pace

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"
)

// outliers describes a disk where a share of the writes takes long.
type outliers struct {
	share float64
	took  time.Duration
}

func (o outliers) String() string { return fmt.Sprintf("%g%% take %s", 100*o.share, o.took) }

// timedDisk passes each of its writes to a real Timer. It has its own clock, because a day has up to 86 million writes.
type timedDisk struct {
	outliers
	timer  *Timer
	random *rand.Rand
	// every is the time between two requests. Requests that arrive during a write share the next one.
	every time.Duration
	// next is when the write in progress ends, or else when the next one begins.
	now, next, requested time.Duration
	isWriting            bool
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
	}
	d.now = end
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
		r.reports[s.voters[i]] = Report{Disk: disk.Mean, DiskAge: disk.Age, Tally: d.timer.Tally(), Links: s.links[i], MayLead: true}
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
	for _, o := range []outliers{{0.05, 30 * ms}, {0.01, 60 * ms}, {0.01, 200 * ms}, {0.001, 100 * ms}, {0.001, 500 * ms}} {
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

func TestHowSoonASlowDiskIsFound(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		fault             outliers
		perSecond, rounds int
	}{
		{outliers{1, 50 * ms}, 200, 3},
		{outliers{1, 500 * ms}, 200, 3},
		{outliers{1, time.Minute}, 200, 3},
		{outliers{0.2, 100 * ms}, 200, 3},
		{outliers{1, 50 * ms}, 2, 3},
		// At first, these look like outliers.
		{outliers{1, 50 * ms}, 1, 5},
		{outliers{0.01, 400 * ms}, 200, 20},
	} {
		all, s := newDisks(outliers{}, test.perSecond), newSite(ms)
		for range keptRounds {
			runRound(all, s)
		}
		all[0].outliers = test.fault
		for range test.rounds {
			runRound(all, s)
		}
		require.Equal(t, 1, s.handovers, "%s at %d a second", test.fault, test.perSecond)
	}
}

func TestStallsOfTwoSecondsAreNotOutliers(t *testing.T) {
	t.Parallel()
	all, s := newDisks(outliers{}, 200), newSite(ms)
	for i := range keptRounds + 7 {
		all[0].outliers = outliers{}
		if i == keptRounds || i == keptRounds+6 {
			all[0].outliers = outliers{1, 1900 * ms}
		}
		runRound(all, s)
	}
	require.Equal(t, 1, s.handovers)
}

func TestALeaderIsNotSlowBecauseItWritesMoreOften(t *testing.T) {
	t.Parallel()
	all, s := newDisks(outliers{0.01, 100 * ms}, 10), newSite(ms)
	all[0].every /= 10
	for range 600 {
		runRound(all, s)
	}
	require.Zero(t, s.alarms)
}
