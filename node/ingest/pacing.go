package ingest

import (
	"time"

	"github.com/oncelog/oncelog/raftfsm"
)

const (
	// pacedTime is how long large commands are paced after a check.
	pacedTime = time.Second
	// restShare is the part of an entry's work for which the state machine then rests.
	restShare = 4
	// maxRest limits the rest after an entry that is very large.
	maxRest = 50 * time.Millisecond
	// idleShare is the part of an entry's work for which the state machine may have to wait for that entry.
	idleShare = 3
)

// pacing spaces out large entries, because nothing can overtake an entry that is in the log. The state machine gets one
// at a time, and then rests, so that the checks that have piled up behind that entry get their turn.
//
// An entry first waits for disks and the network. Then comes its work: the state machine applies it. The next entry
// starts 5/4 of that work after this one, so bulk keeps four fifths of its rate:
//
//	wait     work     the next entry starts after
//	2 ms     40 ms    50 ms, which is 8 ms after the end of this one
//	16 ms    8 ms     10 ms, so that two or three entries are in flight, but only one is being applied
//
// The track's mu guards it.
type pacing struct {
	// nextAt is when the next entry may start.
	nextAt time.Time
	// overlaps means that entries wait so long that the next one must start before the last one ends.
	overlaps bool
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

// entryBytes returns the size up to which commands are joined. Smaller entries delay a check less, but on a slow disk,
// too few bytes would be in flight.
func (p *pacing) entryBytes() int {
	if p.overlaps {
		return raftfsm.MaxCommandBytes
	}
	return raftfsm.MaxCommandBytes / 2
}

// begin records the start of an entry.
func (p *pacing) begin(bytes int, now time.Time) {
	// An entry may take longer than estimated, so it's better to wait for its end, which sets the real time.
	if !p.overlaps {
		p.nextAt = now.Add(pacedTime)
		return
	}
	estimate := time.Duration(float64(p.work) * float64(bytes) / float64(p.bytes))
	p.nextAt = now.Add(estimate + estimate/restShare)
}

// end records the end of an entry. isLast means that no other one is in flight.
func (p *pacing) end(bytes int, begun, now moment, isLast bool) {
	p.work += now.busy - max(begun.busy, p.counted) - p.work/8
	p.bytes += bytes - p.bytes/8
	p.counted = now.busy
	if !isLast {
		return
	}
	work := now.busy - begun.busy
	idle := max(now.at.Sub(begun.at)-work, 0)
	p.overlaps = idle > work/idleShare
	p.nextAt = now.at.Add(min(work/restShare-idle, maxRest))
}
