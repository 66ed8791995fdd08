package ingest

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// Sequencer combines the commands that all nodes submit to their leader into entries of the Raft
// log, and commits them.
//
// Usually, all commands take the main track, so that they share their commits. While checks arrive, small commands take
// a second track, and the main one is paced.
type Sequencer struct {
	// Far, if set before the first Submit, reports whether all followers are far away.
	Far func() bool
	// Busy, if set before the first Submit, returns the total time that the state machine has spent applying entries.
	// Without it, the whole time of a commit counts as such.
	Busy func() time.Duration
	// ApplyRate, if set before the first Submit, makes entries smaller and fewer while the state machine is slow.
	ApplyRate *ApplyRate

	// commit appends an entry to the log and returns the state machine's result.
	commit      func(entry []byte) (any, error)
	main, small *track
	// checksUntil is when the last check stops counting, as the time since created.
	created     time.Time
	checksUntil atomic.Int64
}

// NewSequencer returns a Sequencer, which needs Run to be called. commit appends an entry to the log,
// waits until it is applied, and returns the state machine's result, a []raftfsm.BatchResult.
func NewSequencer(commit func(entry []byte) (any, error)) *Sequencer {
	s := &Sequencer{commit: commit, created: time.Now()}
	s.main, s.small = newTrack(s), newTrack(s)
	return s
}

// Submit commits the command of one batch and returns the outcome of each of its events. The caller
// must not use command afterwards, because it may become part of the log.
func (s *Sequencer) Submit(command []byte) ([]store.Outcome, error) {
	c := classOfCommand(command)
	if c == classCheck {
		s.checksUntil.Store(int64(time.Since(s.created) + s.timeToPace()))
	}
	if c != classLarge && s.AreChecksArriving() {
		return s.small.submit(command)
	}
	return s.main.submit(command)
}

// timeToPace returns how long a check counts. On a slow state machine, the next checks wait on their own nodes for a few
// entries, and pacing must not end because of that gap.
func (s *Sequencer) timeToPace() time.Duration {
	return min(max(pacedTime, s.timeForFullEntry()), rateMemory)
}

// timeForFullEntry returns how long a full entry would take to apply, or 0 if that is unknown.
func (s *Sequencer) timeForFullEntry() time.Duration {
	r := s.ApplyRate.recent(time.Now())
	if r == 0 {
		return 0
	}
	return r.timeFor(raftfsm.MaxCommandBytes)
}

// AreChecksArriving reports whether a small request with limits or holds has arrived within the last second, or within
// the last few seconds if the state machine is slow.
func (s *Sequencer) AreChecksArriving() bool {
	return int64(time.Since(s.created)) < s.checksUntil.Load()
}

// paces reports whether a track must leave room for checks.
func (s *Sequencer) paces(t *track) bool {
	// With distant followers, a check mostly waits for the network, and bulk needs all the entries in flight it can get.
	return t == s.main && s.AreChecksArriving() && !s.isFar()
}

func (s *Sequencer) isFar() bool { return s.Far != nil && s.Far() }

// now returns the current moment.
func (s *Sequencer) now() moment {
	if s.Busy == nil {
		return moment{time.Now(), time.Since(s.created)}
	}
	return moment{time.Now(), s.Busy()}
}

// Run commits entries until Close has been called and all commands have a result.
func (s *Sequencer) Run() {
	var tracks sync.WaitGroup
	tracks.Go(s.main.run)
	tracks.Go(s.small.run)
	tracks.Wait()
}

// Close shuts the Sequencer down, but doesn't wait for that: Submit rejects all further commands,
// and Run returns once the pending commands have a result.
func (s *Sequencer) Close() {
	s.main.close()
	s.small.close()
}
