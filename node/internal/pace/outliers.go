package pace

import (
	"math"
	"slices"
	"time"

	"github.com/google/uuid"
)

// Even on a healthy disk, a few writes exceed the floor, and chance often puts three of them into ten rounds. So such
// long writes only count if they come in a streak, or much more often than on another voter's disk.
const (
	// A streak has streakWrites long writes in a row, or fewer that take streakRounds together.
	streakWrites = 5
	streakRounds = 1.5
	// fadingRounds is roughly how long a write stays in a Tally.
	fadingRounds = 120
	// chanceWrites is how many additional long writes may still be bad luck.
	chanceWrites = 15
)

// Tally describes how common long writes are on a disk.
type Tally struct {
	// Writes counts the recent writes, and Long those above the floor. Both fade with time.
	Writes float64 `json:"writes"`
	Long   float64 `json:"long"`
	// HadStreak means that a streak has lasted into the last keptRounds.
	HadStreak bool `json:"streak,omitempty"`
}

func (t *Tally) fade(rounds float64) {
	left := math.Exp(-rounds / fadingRounds)
	t.Writes *= left
	t.Long *= left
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
	if own.HadStreak || own.Writes == 0 { // version 0.10.0 reports no tally
		return false
	}
	return !slices.ContainsFunc(r.voters, func(other uuid.UUID) bool { return own.exceeds(r.reports[other].Tally) })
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
