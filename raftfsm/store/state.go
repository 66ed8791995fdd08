package store

import (
	"cmp"
	"crypto/sha256"
	"slices"
	"sync"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

// RaftPosition identifies an entry of the Raft log. It is unrelated to the position of an event.
// The zero RaftPosition is before the first entry.
type RaftPosition struct{ Index, Term uint64 }

// Compare returns a number below, equal to or above 0, like cmp.Compare. Like Raft, it compares the
// terms first and then the indexes.
func (p RaftPosition) Compare(other RaftPosition) int {
	return cmp.Or(cmp.Compare(p.Term, other.Term), cmp.Compare(p.Index, other.Index))
}

// Counters count the events since the log was created. Received = Unique + Duplicates. Unique is
// also the id of the newest event.
type Counters struct {
	Received   uint64
	Unique     uint64
	Duplicates uint64
	// Conflicts counts the duplicates whose payload differs from the stored one.
	Conflicts uint64
}

// add adds more to c.
func (c *Counters) add(more Counters) {
	c.Received += more.Received
	c.Unique += more.Unique
	c.Duplicates += more.Duplicates
	c.Conflicts += more.Conflicts
}

// addRepeated counts an event whose key was known. A refused event doesn't count as received.
func (c *Counters) addRepeated(o *Outcome) {
	if o.Duplicate {
		c.Received++
		c.Duplicates++
	}
	if o.Conflict {
		c.Conflicts++
	}
}

// Range is the range of ids that one batch stored: Count ids starting with First. It's empty if
// Count is 0.
type Range struct{ First, Count uint64 }

// contains reports whether id is in the range.
func (r Range) contains(id uint64) bool { return id >= r.First && id-r.First < r.Count }

// State is the state after the entry at one log position.
type State struct {
	Applied RaftPosition
	Counters
	// Retained is how many events are neither removed nor erased.
	Retained uint64
	// Topics is sorted by name.
	Topics []oncelog.TopicStats
	// Digest is a hash of all stored blocks, the counters, the topics and the erased events. Nodes
	// at the same position have the same digest. It doesn't include the state machine's metadata.
	Digest [sha256.Size]byte
}

// lastCommit has the store's summary. It answers the store's questions that need nothing else.
type lastCommit struct {
	// stateMu guards summary, so readers always see the state after a complete commit. Only the
	// goroutine of the state machine writes summary, so that goroutine may read it without the
	// lock. The exception is queue, which purges change too.
	stateMu sync.RWMutex
	summary
}

// changeSummary calls change while nothing reads the summary.
func (s *lastCommit) changeSummary(change func()) {
	s.stateMu.Lock()
	defer s.stateMu.Unlock()
	change()
}

// lockState returns what readers need of the summary. It stays the same until unlockState.
func (s *lastCommit) lockState() view.State {
	s.stateMu.RLock()
	return view.State{
		LastID: s.applied.Unique, Horizon: s.horizon, Topics: s.topics, TopicIDs: s.topicIDs, Allowed: s.allowed,
	}
}

func (s *lastCommit) unlockState() { s.stateMu.RUnlock() }

// State returns the state after the last commit. Its cost grows with the number of topics.
func (s *lastCommit) State() State {
	s.stateMu.RLock()
	sum := s.summary
	// Commits change the topics in place, and the digest is computed without the lock.
	sum.topics = slices.Clone(sum.topics)
	s.stateMu.RUnlock()
	return sum.state()
}

func (s *summary) state() State {
	state := State{
		Applied: s.applied.position, Counters: s.applied.Counters, Retained: s.applied.Unique - s.horizon.Missing,
		Digest: digest(&s.applied, s.topics, s.horizon.Erased),
	}
	state.Topics = make([]oncelog.TopicStats, 0, len(s.topics))
	for i := range s.topics {
		if s.topics[i].Count > 0 { // a topic whose events were all refused only has an id
			state.Topics = append(state.Topics, s.stats(uint32(i)))
		}
	}
	slices.SortFunc(state.Topics, func(a, b oncelog.TopicStats) int { return cmp.Compare(a.Topic, b.Topic) })
	return state
}

// Applied returns the position of the last commit.
func (s *lastCommit) Applied() RaftPosition {
	s.stateMu.RLock()
	defer s.stateMu.RUnlock()
	return s.applied.position
}

// Size returns the total size of the live database's files in bytes.
func (s *Store) Size() (uint64, error) {
	gen, err := s.borrow()
	if err != nil {
		return 0, err
	}
	defer s.giveBack()
	// Metrics needs Pebble's locks, which a failed store may never release: see [pebbleLogger.Fatalf].
	return awaitIn(s, gen, func() (uint64, error) { return gen.db.Metrics().DiskSpaceUsage(), nil })
}

// Progress describes how far a store has got.
type Progress struct {
	Applied RaftPosition
	Counters
	// Retained is how many events are neither removed nor erased.
	Retained uint64
	// StateHashes is sorted by index. The last hash is at Applied.
	StateHashes []StateHash
}

// Progress returns how far the store has got. It's cheap.
func (s *lastCommit) Progress() Progress {
	s.stateMu.RLock()
	applied, hashes, last, removed := s.applied, slices.Clone(s.hashes), s.stateHash(), s.horizon.Missing
	s.stateMu.RUnlock()
	// If the last commit is at a multiple of hashInterval, its hash is already in the list.
	if len(hashes) == 0 || hashes[len(hashes)-1] != last {
		hashes = append(hashes, last)
	}
	return Progress{
		Applied: applied.position, Counters: applied.Counters, Retained: applied.Unique - removed, StateHashes: hashes,
	}
}

// LastID returns the id of the newest event that readers can see.
func (s *lastCommit) LastID() uint64 {
	s.stateMu.RLock()
	defer s.stateMu.RUnlock()
	return s.applied.Unique
}
