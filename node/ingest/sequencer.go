package ingest

import (
	"fmt"
	"slices"
	"sync"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/store"
)

const (
	// maxEntries is how many full entries a leader can have in flight.
	maxEntries = 8
	// maxFarEntries is how many entries of any size can be in flight if the followers are far away.
	maxFarEntries = 16
	// If the followers are far away, an entry waits until it has 1/farShare as many commands as are in
	// flight.
	farShare = 8
)

// Sequencer combines the commands that all nodes submit to their leader into entries of the Raft
// log, and commits them.
type Sequencer struct {
	// Far, if set before Run, reports whether all followers are far away.
	Far func() bool

	// commit appends an entry to the log and returns the state machine's result.
	commit func(entry []byte) (any, error)

	// mu guards the fields down to closed. changed is signaled when one of them changes.
	mu      sync.Mutex
	changed sync.Cond
	// queue contains the submissions that aren't in an entry yet, in order of arrival.
	queue []*submission
	// inFlight is the number of entries whose commit has not returned, and carried the number of
	// their commands.
	inFlight, carried int
	// closed is set by Close and stays set.
	closed bool

	// committers are the goroutines that commit an entry.
	committers sync.WaitGroup
}

// submission is one command waiting to be committed.
type submission struct {
	command []byte
	// result is set before done is closed, once the entry has a result.
	result raftfsm.BatchResult
	done   chan struct{}
}

// NewSequencer returns a Sequencer that commits nothing until Run is called. commit appends an
// entry to the log, waits until it is applied, and returns the state machine's result, a
// []raftfsm.BatchResult.
func NewSequencer(commit func(entry []byte) (any, error)) *Sequencer {
	s := &Sequencer{commit: commit}
	s.changed.L = &s.mu
	return s
}

// Submit commits the command of one batch and returns the outcome of each of its events. The caller
// must not use command afterwards, because it may become part of the log.
func (s *Sequencer) Submit(command []byte) ([]store.Outcome, error) {
	waiting := &submission{command: command, done: make(chan struct{})}
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		return nil, fmt.Errorf("%w: the node is shutting down", oncelog.ErrNotApplied)
	}
	s.queue = append(s.queue, waiting)
	s.changed.Signal()
	s.mu.Unlock()
	<-waiting.done
	return waiting.result.Outcomes, waiting.result.Err
}

// Run commits entries until Close has been called and all commands have a result.
func (s *Sequencer) Run() {
	for {
		entry := s.nextEntry()
		if entry == nil {
			break
		}
		s.committers.Go(func() { s.send(entry) })
	}
	s.committers.Wait()
}

// Close shuts the Sequencer down, but doesn't wait for that: Submit rejects all further commands,
// and Run returns once the pending commands have a result.
func (s *Sequencer) Close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	s.changed.Broadcast()
}

// nextEntry waits until an entry can be sent, and removes its commands from the queue. It returns
// nil once the Sequencer is closed and the queue is empty.
func (s *Sequencer) nextEntry() []*submission {
	s.mu.Lock()
	defer s.mu.Unlock()
	for {
		n, full := s.fit()
		if n > 0 && s.mayStart(n, full) {
			entry := slices.Clone(s.queue[:n]) // Delete reuses the array
			s.queue = slices.Delete(s.queue, 0, n)
			s.inFlight++
			s.carried += n
			return entry
		}
		// Even after Close, each queued command needs a result, because Submit waits without a timeout.
		if s.closed && n == 0 {
			return nil
		}
		s.changed.Wait()
	}
}

// mayStart reports whether the next entry, with n commands, can be sent. It follows Nagle's rule
// (RFC 896): a full entry is sent immediately, and any other entry only when none is in flight.
// Until then, it can grow. This needs no timer, which would either delay single events or be too
// short to collect many.
//
// If the followers are far away, waiting for an entry in flight would take too long. An entry then
// only waits until it has its share of the commands in flight. Otherwise, a few tiny entries would
// use up all slots, and all later commands would wait for a whole round trip. The caller must hold
// mu.
func (s *Sequencer) mayStart(n int, full bool) bool {
	if s.inFlight == 0 || full && s.inFlight < maxEntries {
		return true
	}
	hasShare := full || n*farShare >= s.carried // a full entry can't grow, so waiting would gain nothing
	return hasShare && s.inFlight < maxFarEntries && s.Far != nil && s.Far()
}

// fit returns how many commands from the start of the queue go into the next entry, and whether the
// entry is full. A command that is too large for an entry gets its own. The caller must hold mu.
func (s *Sequencer) fit() (n int, full bool) {
	size := 0
	for _, submitted := range s.queue {
		size += len(submitted.command)
		if n > 0 && size > raftfsm.MaxCommandBytes {
			return n, true
		}
		n++
	}
	return n, size >= raftfsm.MaxCommandBytes
}

// send commits an entry and passes the results to its commands.
func (s *Sequencer) send(entry []*submission) {
	commands := make([][]byte, len(entry))
	for i, submitted := range entry {
		commands[i] = submitted.command
	}
	results, err := s.apply(commands)
	s.mu.Lock()
	s.inFlight--
	s.carried -= len(entry)
	s.changed.Signal()
	s.mu.Unlock()
	for i, submitted := range entry {
		if err != nil {
			submitted.result.Err = err
		} else {
			submitted.result = results[i]
		}
		close(submitted.done)
	}
}

// apply commits commands as one entry and returns the result of each.
func (s *Sequencer) apply(commands [][]byte) ([]raftfsm.BatchResult, error) {
	entry := commands[0]
	if len(commands) > 1 { // a single command is already a valid entry, and needs no copy
		entry = raftfsm.Join(commands...)
	}
	response, err := s.commit(entry)
	if err != nil {
		return nil, err
	}
	results, ok := response.([]raftfsm.BatchResult)
	// The entry is committed, so its events may be stored.
	if !ok || len(results) != len(commands) {
		return nil, fmt.Errorf("%w: the state machine answered %T to %d batches",
			oncelog.ErrOutcomeUnknown, response, len(commands))
	}
	return results, nil
}
