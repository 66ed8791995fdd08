package pace

import (
	"math"
	"slices"
	"time"

	"github.com/google/uuid"
)

// Even on a healthy disk, a few writes exceed the floor, and chance often puts three of them into ten rounds. So such
// long writes only count if they come in a streak, if they are much more common than on another voter's disk, or if they
// block the disk for much longer.
const (
	// A streak has streakWrites long writes in a row, or fewer that take streakRounds together.
	streakWrites = 5
	streakRounds = 1.5
	// fadingRounds is roughly how long a write stays in a Tally.
	fadingRounds = 120
	// chanceWrites is how many additional long writes may still be bad luck.
	chanceWrites = 15
	// A write only blocks the disk once it exceeds blockFloors times the floor. Otherwise, the many short outliers of a
	// busy disk would add up, and hide a few freezes.
	blockFloors = 4
	// latelyRounds is like fadingRounds, for [Tally.BlockedLately]. It's short, because a fault's freezes come close
	// together, whereas chance spreads them out.
	latelyRounds = 30
	// chanceRounds is for how long a disk may be blocked by bad luck. A write counts for at most a third of that.
	chanceRounds = 2.25
)

// Tally describes how common long writes are on a disk.
type Tally struct {
	// Writes counts the recent writes, and Long those above the floor. Both fade with time.
	Writes float64 `json:"writes"`
	Long   float64 `json:"long"`
	// Blocked is for how many rounds the writes have blocked the disk. It fades like them, and BlockedLately sooner.
	// KnowsBlocked is set from the first write on. Without it, other nodes treat Blocked as unknown.
	Blocked       float32 `json:"blocked,omitempty"`
	BlockedLately float32 `json:"lately,omitempty"`
	KnowsBlocked  bool    `json:"knows,omitempty"`
	// HadStreak means that a streak has lasted into the last keptRounds.
	HadStreak bool `json:"streak,omitempty"`
}

func (t *Tally) fade(rounds float64) {
	left := math.Exp(-rounds / fadingRounds)
	t.Writes *= left
	t.Long *= left
	t.Blocked *= float32(left)
	t.BlockedLately *= float32(math.Exp(-rounds / latelyRounds))
}

// add counts a write.
func (t *Tally) add(took time.Duration, scale Scale) {
	t.KnowsBlocked = true
	t.Writes++
	if took > scale.Floor {
		t.Long++
	}
	if beyond := took - blockFloors*scale.Floor; beyond > 0 {
		rounds := min(float32(beyond)/float32(scale.Round), chanceRounds/3)
		t.Blocked += rounds
		t.BlockedLately += rounds
	}
}

// blocksLonger reports whether this disk has lately been blocked for longer than another one in a much longer time.
func (t *Tally) blocksLonger(other Tally) bool {
	if !other.KnowsBlocked {
		return false
	}
	// A disk with more writes has had more chances to block.
	share := min(1, other.Writes/t.Writes)
	return share*float64(t.BlockedLately) > chanceRounds+float64(other.Blocked)
}

// exceeds reports whether long writes are much more common than on another disk.
func (t *Tally) exceeds(other Tally) bool {
	// The numbers of writes differ, because followers join entries, and may have just started.
	writes := min(t.Writes, other.Writes)
	return writes > 0 && writes*t.Long/t.Writes > chanceWrites+factor*writes*other.Long/other.Writes
}

// streak describes the long writes since the last short one.
type streak struct {
	writes int
	took   time.Duration
}

func (s streak) with(took time.Duration, scale Scale) streak {
	if took <= scale.Floor {
		return streak{}
	}
	return streak{s.writes + 1, s.took + took}
}

func (s streak) isComplete(scale Scale) bool {
	return s.writes >= streakWrites || float64(s.took) >= streakRounds*float64(scale.Round)
}

// hasOnlyOutliers reports whether a voter's long writes, if any, could occur on a healthy disk.
func (r round) hasOnlyOutliers(id uuid.UUID) bool {
	own := r.reports[id].Tally
	if own.HadStreak || own.Writes == 0 {
		return false
	}
	return !slices.ContainsFunc(r.voters, func(id uuid.UUID) bool {
		other := r.reports[id].Tally
		return own.exceeds(other) || own.blocksLonger(other)
	})
}

// faultyDisks is like the currentDisk of one of the rounds, but leaves out the disks that only have outliers. It also asks
// the latest round, so that a fault counts from its first write.
func (h history) faultyDisks(r round) disks {
	return func(id uuid.UUID) time.Duration {
		if r.hasOnlyOutliers(id) && (!h.latest().has(id) || h.latest().hasOnlyOutliers(id)) {
			return 0
		}
		return r.currentDisk(id)
	}
}
