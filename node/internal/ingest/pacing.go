package ingest

import (
	"math"
	"time"

	"github.com/oncelog/oncelog/raftfsm"
)

const (
	// pacedTime is how long large commands are paced after a check. It bridges the gaps in a steady flow of checks,
	// while a lone check only slows bulk down briefly. It's longer on a slow state machine (see timeToPace).
	pacedTime = time.Second
	// The state machine rests for 1/restShare of an entry's work. A longer rest would let more checks through without a
	// wait, but bulk would pay for it.
	restShare = 3
	// The log stays free for at least 1/gapShare of an entry's time. On a busy CPU, the wait for the followers uses up
	// the rest, and checks would then queue behind several entries. The gap is short, because bulk pays for it too.
	gapShare = 12
	// maxRest limits the rest. The checks that have piled up share a few commits, however long the entry took, so one
	// huge or stalled entry must not leave the log idle.
	maxRest = 50 * time.Millisecond
	// maxSlowRest is how far that limit rises on a slow state machine. Without its full rest, a follower that is slightly
	// slower would fall further and further behind, and so would its checks. With more, bulk would time out.
	maxSlowRest = 500 * time.Millisecond
	// neededRate decides how many entries may overlap if they mostly wait for a disk or a link: just enough to keep the
	// state machine busy for this share of the time. More would speed bulk up, but each further entry can delay a check.
	neededRate = 0.72
	// After an entry was alone in flight, others may overlap for overlapRounds times as long as it took. Only a lone
	// entry shows whether the disk has recovered, but it slows bulk down, so such rounds must be rare.
	overlapRounds = 16
	// recentEntries is about how many entries the estimates cover: enough that one outlier decides nothing, and few
	// enough to follow a change of the load.
	recentEntries = 8
)

// pacing spaces out large entries, because nothing can overtake an entry that is in the log. The state machine gets one
// at a time, and then rests, so that the checks that have piled up behind that entry get their turn.
//
// An entry first waits for disks and the network. Then comes its work: the state machine applies it. The next entry
// starts 4/3 of that work after this one, so bulk gets three quarters of the state machine's time. docs/benchmarks.md
// has the measured rates. For example:
//
//	wait     work     the next entry starts after
//	2 ms     30 ms    40 ms, which is 8 ms after the end of this one
//	16 ms    6 ms     8 ms, so that three entries are in flight, but only one is being applied
//
// If a disk or a link is the bottleneck, entries would pile up at that pace. So the time of an entry that is alone in
// flight decides how many may overlap.
//
// The track's mu guards it.
type pacing struct {
	// nextAt is when the next entry may start.
	nextAt time.Time
	// needed is how many entries must be in flight, according to each of the last ones that were alone, the newest
	// first. It counts until neededUntil.
	needed      [recentEntries]int
	neededUntil time.Time
	// isAlone means that no other entry has overlapped with the last.
	isAlone bool
	// work and bytes are sums for the latest entries. Older entries have less weight.
	work  time.Duration
	bytes int
	// counted is the state machine's busy time up to which work has been counted.
	counted time.Duration
}

// moment is a time, and the state machine's busy time until then.
type moment struct {
	at   time.Time
	busy time.Duration
}

// mostInFlight returns how many entries may be in flight.
func (p *pacing) mostInFlight(now time.Time) int {
	if now.After(p.neededUntil) {
		return 1
	}
	return p.leastNeeded()
}

// leastNeeded returns the lowest number in needed. A slow disk delays every entry. A busy CPU only delays some, and
// more entries in flight wouldn't help then.
func (p *pacing) leastNeeded() int {
	least := max(p.needed[0], 1)
	for _, n := range p.needed {
		if n > 0 { // or else there haven't been that many entries
			least = min(least, n)
		}
	}
	return least
}

// entryBytes returns the size up to which commands are joined. Smaller entries delay a check less, but on a slow disk,
// too few bytes would be in flight.
func (p *pacing) entryBytes() int {
	if p.leastNeeded() > 2 {
		return raftfsm.MaxCommandBytes
	}
	return raftfsm.MaxCommandBytes / 2
}

// wait returns how much longer the next entry must wait, unless one ends before that.
func (p *pacing) wait(inFlight int, now time.Time) time.Duration {
	if inFlight >= p.mostInFlight(now) {
		return pacedTime
	}
	return p.nextAt.Sub(now)
}

// begin records the start of an entry. others is how many other entries are in flight.
func (p *pacing) begin(bytes, others int, now time.Time) {
	p.isAlone = others == 0
	estimate := time.Duration(float64(p.work) * float64(bytes) / float64(max(p.bytes, bytes)))
	p.nextAt = now.Add(estimate + estimate/restShare)
}

// end records the end of an entry. others is how many are still in flight. full is how long a full entry usually takes.
func (p *pacing) end(bytes, others int, begun, now moment, full time.Duration) {
	p.work += now.busy - max(begun.busy, p.counted) - p.work/recentEntries
	p.bytes += bytes - p.bytes/recentEntries
	p.counted = now.busy
	if others > 0 {
		return
	}
	// The real figures replace the estimate.
	took, work := now.at.Sub(begun.at), now.busy-begun.busy
	rest := work + work/restShare - max(took, work)
	if p.leastNeeded() == 1 {
		rest = max(rest, took/gapShare)
	}
	p.nextAt = now.at.Add(min(rest, max(maxRest, full/restShare), maxSlowRest))
	if p.isAlone && work > 0 {
		copy(p.needed[1:], p.needed[:])
		p.needed[0] = int(math.Ceil(neededRate * float64(took) / float64(work)))
		p.neededUntil = now.at.Add(overlapRounds * took)
	}
}
