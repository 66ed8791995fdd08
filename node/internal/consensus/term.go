package consensus

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// Raft has a handler for heartbeats that bypasses its main goroutine, so that a follower with a slow
// disk still hears its leader. But that handler also writes the heartbeat's term, without a lock:
//
//   - If the term is new, the main goroutine may still act as the leader. It would write its next
//     entry with the new term, and nobody could tell that from the new leader's entry.
//   - If the node is a candidate, the main goroutine may be writing the next term. The term would
//     go from 2 to 3, and back to 2.
//
// So the handler only gets heartbeats that change no term, and no term begins while it runs.

// handleHeartbeat passes a heartbeat to Raft's handler if that is safe, and otherwise to Raft's main
// goroutine.
func (t *raftTransport) handleHeartbeat(ctx context.Context, rpc raft.RPC) {
	if request, ok := rpc.Command.(*raft.AppendEntriesRequest); !ok || !t.bypass(rpc, request.Term) {
		t.toRaft(ctx, rpc)
	}
}

// bypass passes a heartbeat of a term to Raft's handler if that is safe, and reports whether it did.
func (t *raftTransport) bypass(rpc raft.RPC, term uint64) bool {
	// The state alone isn't enough: a follower can become a candidate right after the check.
	t.terms.steady.Lock()
	defer t.terms.steady.Unlock()
	current := t.group.CurrentTerm()
	// latest is ahead of current while Raft's main goroutine is still syncing a new term.
	follows := term == current && term == t.terms.latest.Load() && t.group.State() == raft.Follower
	if !follows && term >= current { // Raft rejects an older term without changing anything
		return false
	}
	t.heartbeat(rpc)
	return true
}

// termStore is Raft's stable store. It knows of a new term before Raft's CurrentTerm shows it, which
// only happens once the term is on disk.
//
// It also makes a vote one step. Raft writes the vote's term, and then its candidate. After a crash in
// between, it would take a request of the previous candidate for a repetition, and grant it without
// comparing the logs (hashicorp/raft#661).
type termStore struct {
	raft.StableStore
	// latest is the highest term that Raft has begun to write. It doesn't change while someone else
	// holds steady.
	latest atomic.Uint64
	steady sync.Mutex
	// writing is set while Raft's main goroutine writes a new term or a vote.
	writing atomic.Bool

	// voting is the term of the vote that Raft is writing, and candidate is the last candidate that it
	// has written since the start. Only Raft's main goroutine uses them.
	voting    uint64
	candidate []byte
	// onVote, if set, is called with the time that a vote has taken, including its term.
	onVote func(time.Duration)
}

// Raft's keys for its last vote.
const voteTermKey, candidateKey = "LastVoteTerm", "LastVoteCand"

// SetUint64 implements raft.StableStore. Raft's only numbers are terms.
func (s *termStore) SetUint64(key []byte, term uint64) error {
	if string(key) == voteTermKey {
		s.voting = term // Set follows immediately
		return nil
	}
	if term > s.latest.Load() { // never true in the handler for heartbeats, whose caller holds steady
		s.steady.Lock()
		s.latest.Store(term)
		s.steady.Unlock()
		s.writing.Store(true)
		defer s.writing.Store(false)
	}
	return s.StableStore.SetUint64(key, term)
}

// Set implements raft.StableStore. Raft only calls it with the candidate of a vote.
//
// raft-boltdb has no transaction for two keys, so the term comes last and makes the vote valid. Until
// then, the candidate belongs to the previous vote, whose term is over.
func (s *termStore) Set(key, candidate []byte) error {
	began := time.Now()
	s.writing.Store(true)
	defer s.writing.Store(false)
	if err := s.StableStore.Set(key, candidate); err != nil {
		return err
	}
	if err := s.StableStore.SetUint64([]byte(voteTermKey), s.voting); err != nil {
		return err
	}
	s.candidate = candidate
	if s.onVote != nil {
		s.onVote(time.Since(began) * 3 / 2) // these are two of the three writes
	}
	return nil
}

// Get implements raft.StableStore. It doesn't trust the candidate on disk, which has no checksum, and
// may be from a vote that an earlier version left torn. So after a restart, the node denies all
// further requests in the term of its last vote. That costs one election at most.
func (s *termStore) Get(key []byte) ([]byte, error) {
	switch {
	case string(key) != candidateKey:
		return s.StableStore.Get(key)
	case s.candidate == nil:
		return []byte("unknown"), nil // with nil, Raft would vote again
	}
	return s.candidate, nil
}
