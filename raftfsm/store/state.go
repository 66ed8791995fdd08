package store

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"math"
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"
	"github.com/cockroachdb/pebble/v2"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/meter"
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

// State returns the state after the last commit. Its cost grows with the number of topics.
func (s *Store) State() State {
	s.stateMu.RLock()
	sum := s.summary
	sum.topics = slices.Clone(sum.topics)
	s.stateMu.RUnlock()
	return sum.state()
}

func (s *summary) state() State {
	state := State{
		Applied: s.applied.position, Counters: s.applied.Counters, Retained: s.applied.Unique - s.horizon.missing,
		Digest: digest(&s.applied, s.topics, s.horizon.erased),
	}
	state.Topics = make([]oncelog.TopicStats, 0, len(s.topics))
	for i := range s.topics {
		if s.topics[i].count > 0 { // a topic whose events were all refused only has an id
			state.Topics = append(state.Topics, s.stats(uint32(i)))
		}
	}
	slices.SortFunc(state.Topics, func(a, b oncelog.TopicStats) int { return cmp.Compare(a.Topic, b.Topic) })
	return state
}

// Applied returns the position of the last commit.
func (s *Store) Applied() RaftPosition {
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
	defer s.genMu.RUnlock()
	return awaitIn(s, gen, func() (uint64, error) { return gen.db.Metrics().DiskSpaceUsage(), nil })
}

// Topics returns the number of topics after the last commit.
func (s *Store) Topics() int {
	s.stateMu.RLock()
	defer s.stateMu.RUnlock()
	return len(s.topics)
}

// HasTopic reports whether an event of this topic was ever stored.
func (s *Store) HasTopic(name string) bool {
	s.stateMu.RLock()
	defer s.stateMu.RUnlock()
	_, ok := s.topicIDs[name]
	return ok
}

// TopicNames returns up to most of the topics that the patterns select, the oldest first. Nil selects
// all topics.
func (s *Store) TopicNames(patterns oncelog.TopicPatterns, most int) (names []string) {
	s.stateMu.RLock()
	defer s.stateMu.RUnlock()
	for i := 0; i < len(s.topics) && len(names) < most; i++ {
		if name := s.topics[i].name; patterns == nil || patterns.Match(name) {
			names = append(names, name)
		}
	}
	return names
}

// Meta returns an entry of the state machine's metadata after the last commit, or nil if the entry
// doesn't exist. An error may be an [oncelog.ErrCorrupt] or [oncelog.ErrClosed].
func (s *Store) Meta(name string) ([]byte, error) {
	gen, err := s.borrow()
	if err != nil {
		return nil, err
	}
	defer s.genMu.RUnlock()
	return readMeta(gen.db, name)
}

// Metadata returns all entries of the state machine's metadata by name. It returns the same errors
// as Meta.
func (s *Store) Metadata() (map[string][]byte, error) {
	gen, err := s.borrow()
	if err != nil {
		return nil, err
	}
	defer s.genMu.RUnlock()
	return readMetadata(gen.db)
}

func readMetadata(db *pebble.DB) (map[string][]byte, error) {
	return iterate(db, keysOf(kindMeta), func(it *pebble.Iterator) (map[string][]byte, error) {
		entries := make(map[string][]byte)
		for _, prefix := range [][]byte{{kindMeta, metaHidden}, {kindMeta, metaSkipped}, namedKey("")} {
			for ok := it.SeekGE(prefix); ok && bytes.HasPrefix(it.Key(), prefix); ok = it.Next() {
				value, err := it.ValueAndErr()
				if err != nil {
					return nil, err
				}
				entries[string(it.Key()[2:])] = append([]byte{}, value...)
			}
			if err := it.Error(); err != nil { // the next seek would clear it
				return nil, err
			}
		}
		return entries, nil
	})
}

func readMeta(db *pebble.DB, name string) ([]byte, error) {
	value, closer, err := db.Get(metaKey(name))
	if errors.Is(err, pebble.ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("metadata %q: %w", name, readError(err))
	}
	return append([]byte{}, value...), closer.Close()
}

// summary is the part of the database that the store keeps in memory.
type summary struct {
	applied appliedState
	// topics contains each topic at the index that is its id. topicIDs maps names to ids.
	// Invariant: the counts add up to applied.Unique.
	topics   []topic
	topicIDs map[string]uint32
	// meters is sorted by number, and replaced with each commit.
	meters []meter.State
	// nextDeadline is [Holds.NextDeadline]. It's 0 until the first commit has read the holds.
	nextDeadline uint64
	// allowed caches which topics readers may see.
	allowed *allowedTopics
	// horizon describes what is removed or erased. It's never nil.
	horizon *horizon
	queue   purgeQueue
	// retried is what [Store.Retried] returns.
	retried uint64
	// floor is the id of the first event in a block, or 0 if there are no blocks. It's set when the
	// database is opened.
	floor uint64
	// others is the sum of the hashes of everything except the events: of each entry of the state
	// machine's metadata, and of what retention has removed from each topic.
	others uint64
	// lastMeta contains the metadata that the last transaction set. The next transaction usually
	// sets the same entries.
	lastMeta map[string][]byte
	// hashes contains the last keptHashes hashes, the oldest first.
	hashes []StateHash
}

// loadSummary reads the summary of a database and checks that its parts are consistent.
func loadSummary(db pebble.Reader) (summary, error) {
	return iterate(db, &pebble.IterOptions{}, readSummary)
}

func readSummary(it *pebble.Iterator) (summary, error) {
	applied, err := readAppliedState(it)
	if err != nil {
		return summary{}, err
	}
	sum := summary{applied: applied, topicIDs: make(map[string]uint32), allowed: new(allowedTopics)}
	var events uint64
	for valid := it.SeekGE(topicMetaKey(0)); valid; valid = it.Next() {
		id, ok := parseTopicMetaKey(it.Key())
		if !ok {
			break
		}
		value, err := it.ValueAndErr()
		if err != nil {
			return summary{}, err
		}
		t, err := decodeTopic(value)
		if err != nil {
			return summary{}, err
		}
		if next := uint32(len(sum.topics)); id != next {
			return summary{}, fmt.Errorf("%w: topic %d is missing", oncelog.ErrCorrupt, next)
		}
		sum.topics, sum.topicIDs[t.name] = append(sum.topics, t), id
		sum.others += t.hashRemoved()
		events += t.count
	}
	for valid := it.SeekGE(namedKey("")); valid && bytes.HasPrefix(it.Key(), namedKey("")); valid = it.Next() {
		value, err := it.ValueAndErr()
		if err != nil {
			return summary{}, err
		}
		sum.others += hashMeta(string(it.Key()[2:]), value)
	}
	if err := it.Error(); err != nil {
		return summary{}, err
	}
	erased, err := readErased(it)
	if err == nil {
		sum.queue, err = readPurgeQueue(it)
	}
	if err == nil {
		sum.meters, err = readMeters(it)
	}
	if err == nil {
		sum.retried, err = readRetried(it, applied.position, erased)
	}
	if err != nil {
		return summary{}, err
	}
	sum.horizon = newHorizon(sum.topics, applied.Unique, erased)
	if events != applied.Unique || len(sum.topicIDs) != len(sum.topics) {
		return summary{}, fmt.Errorf("%w: %d events in %d topics, but %d in the applied state",
			oncelog.ErrCorrupt, events, len(sum.topicIDs), applied.Unique)
	}
	last, err := lastBlockEnd(it)
	if err != nil {
		return sum, err
	}
	if last != applied.Unique {
		return sum, fmt.Errorf("%w: the last block ends at event %d, the applied state at %d",
			oncelog.ErrCorrupt, last, applied.Unique)
	}
	if it.SeekGE([]byte{kindBlock}) && it.Key()[0] == kindBlock {
		sum.floor, err = parseBlockKey(it.Key())
	}
	if sum.floor > sum.horizon.first {
		err = fmt.Errorf("%w: the first block begins at event %d, but event %d is kept",
			oncelog.ErrCorrupt, sum.floor, sum.horizon.first)
	}
	return sum, err
}

// lastBlockEnd returns the id of the newest event in a block, or 0 if there are no blocks.
func lastBlockEnd(it *pebble.Iterator) (uint64, error) {
	if !it.SeekLT(after(kindBlock)) || it.Key()[0] != kindBlock {
		return 0, nil
	}
	b, err := currentBlock(it)
	if err != nil {
		return 0, err
	}
	return b.last(), nil
}

// ErrFormat is the error for data in a format that this program doesn't know.
var ErrFormat = errors.New("unknown format version")

// appliedStateVersion is the version of the whole key space.
// A store changes to extendedVersion with its first schema or erasure, to meteredVersion with its
// first meter, to filteredVersion with [Step.Filters], and to holdsVersion with [Step.Holds]. Earlier
// versions would ignore those, so they must not open the store after that.
const (
	appliedStateVersion = 3
	extendedVersion     = 4
	meteredVersion      = 5
	filteredVersion     = 6
	holdsVersion        = 7
)

// appliedStateLen is the length of an encoded appliedState:
//
//	 0  u8       version, 3 to 7
//	 1  2 × u64  log index, term
//	17  4 × u64  received, unique, duplicates, conflicts
//	49  u64      blocks
//	57  32       digest chain
//	89  2 × u64  from version 5 on: the number of the last meter, and the hash of the meters
//	105  6 × u64  since version 7: the hash of the holds, and their counts
const (
	appliedStateLen = 1 + 7*8 + sha256.Size
	meteredStateLen = appliedStateLen + 2*8
)

// anchorInterval is how many blocks apart the anchors are. An anchor stores the chain before a
// block. With it, Verify can locate damage, and can check the rest of the chain if earlier blocks
// were deleted.
const anchorInterval = 64

// appliedState is the position of the last commit, with the counters and the digest of all events
// up to it. Every commit writes it in the same Pebble batch as the events.
type appliedState struct {
	position RaftPosition
	Counters
	blocks uint64
	chain  chain
	// extended means that the version is at least extendedVersion, and filtered that it's at
	// least filteredVersion.
	extended, filtered bool
	// lastMeter is the number of the last meter that was ever created, or 0. meters is the sum of the
	// hashes of all definitions, counts and keys of refused events. The counts include the rows' hashes.
	lastMeter, meters uint64
	holds             holdsState
}

// appendMeters appends what version 5 adds to the applied state and to its hashes.
func (a *appliedState) appendMeters(dst []byte) []byte {
	if a.lastMeter == 0 && a.meters == 0 {
		return dst
	}
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(dst, a.lastMeter), a.meters)
}

func (a *appliedState) encode() []byte {
	b := make([]byte, 0, meteredStateLen)
	b = append(b, appliedStateVersion)
	if a.extended {
		b[0] = extendedVersion
	}
	for _, n := range a.numbers() {
		b = binary.BigEndian.AppendUint64(b, *n)
	}
	if b = a.appendMeters(append(b, a.chain[:]...)); len(b) == meteredStateLen {
		b[0] = meteredVersion
	}
	if a.filtered {
		b = b[:meteredStateLen] // without meters, their numbers are 0
		b[0] = filteredVersion
	}
	if a.holds.used {
		b = a.holds.appendTo(b[:meteredStateLen])
		b[0] = holdsVersion
	}
	return b
}

func decodeAppliedState(value []byte) (appliedState, error) {
	var a appliedState
	if len(value) == 0 {
		return a, fmt.Errorf("%w: the applied state is empty", oncelog.ErrCorrupt)
	}
	if value[0] < appliedStateVersion {
		return a, fmt.Errorf("%w %d, from before the first release; this program knows %d and converts no older one",
			ErrFormat, value[0], appliedStateVersion)
	}
	if value[0] > holdsVersion {
		return a, fmt.Errorf("%w %d; this program knows %d to %d",
			ErrFormat, value[0], appliedStateVersion, holdsVersion)
	}
	if a.holds.used = value[0] == holdsVersion; a.holds.used {
		if len(value) != meteredStateLen+holdsStateLen {
			return a, fmt.Errorf("%w: applied state of %d bytes", oncelog.ErrCorrupt, len(value))
		}
		for i, n := range a.holds.numbers() {
			*n = binary.BigEndian.Uint64(value[meteredStateLen+8*i:])
		}
		value = value[:meteredStateLen]
	}
	if value[0] >= meteredVersion && len(value) == meteredStateLen {
		meters := value[appliedStateLen:]
		a.lastMeter, a.meters = binary.BigEndian.Uint64(meters), binary.BigEndian.Uint64(meters[8:])
	} else if value[0] >= meteredVersion || len(value) != appliedStateLen {
		return a, fmt.Errorf("%w: applied state of %d bytes", oncelog.ErrCorrupt, len(value))
	}
	a.extended, a.filtered, value = value[0] >= extendedVersion, value[0] >= filteredVersion, value[1:]
	for _, n := range a.numbers() {
		*n, value = binary.BigEndian.Uint64(value), value[8:]
	}
	copy(a.chain[:], value)
	if a.Received != a.Unique+a.Duplicates || a.Conflicts > a.Duplicates {
		return a, fmt.Errorf("%w: counters do not add up: %+v", oncelog.ErrCorrupt, a.Counters)
	}
	return a, nil
}

// numbers returns the numeric fields in the order of the encoding.
func (a *appliedState) numbers() [7]*uint64 {
	return [...]*uint64{
		&a.position.Index, &a.position.Term, &a.Received, &a.Unique, &a.Duplicates, &a.Conflicts, &a.blocks,
	}
}

// hasAnchor reports whether the n-th block has an anchor. The first block has the number 1.
func hasAnchor(n uint64) bool { return n%anchorInterval == 0 }

// addAnchor counts the block that begins with first, and writes its anchor if it has one.
func (t *txn) addAnchor(first uint64) {
	t.applied.blocks++
	if !hasAnchor(t.applied.blocks) {
		return
	}
	if err := t.batch.Set(anchorKey(first), t.applied.chain[:], nil); err != nil {
		t.err = err
	}
}

// chain is the running hash of all blocks: the SHA-256 of the previous chain, the block's key, and
// the SHA-256 of the block's original value. So the chain can still be checked after a block was
// shrunk.
type chain [sha256.Size]byte

// extend adds a block. written is the hash of the block's original value.
func (c *chain) extend(h hash.Hash, key []byte, written [sha256.Size]byte) {
	h.Reset()
	h.Write(c[:])
	h.Write(key)
	h.Write(written[:])
	h.Sum(c[:0])
}

// hashOf returns the SHA-256 of a value. It reuses h.
func hashOf(h hash.Hash, value []byte) (sum [sha256.Size]byte) {
	h.Reset()
	h.Write(value)
	h.Sum(sum[:0])
	return sum
}

// digest returns the hash of the whole state: the chain, the counters, the topics sorted by id, and
// the erased events, the meters and the holds if there are any.
func digest(a *appliedState, topics []topic, erased ErasedSet) [sha256.Size]byte {
	h := sha256.New()
	h.Write(a.chain[:])
	var b []byte
	for _, n := range []uint64{a.Received, a.Unique, a.Duplicates, a.Conflicts, uint64(len(topics))} {
		b = binary.BigEndian.AppendUint64(b, n)
	}
	h.Write(b)
	for i := range topics {
		b = append(b[:0], byte(len(topics[i].name)))
		h.Write(append(b, topics[i].encode()...))
	}
	if erased.Len() > 0 {
		h.Write(binary.BigEndian.AppendUint64(b[:0], erased.hash))
	}
	h.Write(a.holds.appendTo(a.appendMeters(b[:0])))
	return [sha256.Size]byte(h.Sum(nil))
}

// readAppliedState returns the applied state, or the zero appliedState if the database is empty.
func readAppliedState(it *pebble.Iterator) (appliedState, error) {
	if it.SeekPrefixGE(appliedStateKey()) {
		value, err := it.ValueAndErr()
		if err != nil {
			return appliedState{}, err
		}
		return decodeAppliedState(value)
	}
	if err := it.Error(); err != nil {
		return appliedState{}, err
	}
	if it.First() {
		return appliedState{}, fmt.Errorf("%w: the applied state is missing", oncelog.ErrCorrupt)
	}
	return appliedState{}, nil
}

const (
	// hashInterval is the distance between the log indexes at which a store keeps a StateHash.
	// While nodes keep applying entries, they are never seen at the same index. So their hashes are
	// compared instead.
	hashInterval = 64
	// keptHashes is how many hashes a store keeps.
	keptHashes = 16
)

// HasStateHash reports whether a store keeps a [StateHash] at this log index. A transaction must
// not continue past such an index.
func HasStateHash(index uint64) bool { return index%hashInterval == 0 }

// StateHash contains short hashes of the state at a log index. All nodes have the same hashes at
// the same index. Unlike [State.Digest], they cost the same regardless of how much is stored.
type StateHash struct {
	Index uint64 `json:"index"`
	// Hash is a hash of all events and the counters.
	Hash uint64 `json:"hash"`
	// Others is a hash of everything else: the state machine's metadata, the meters, the holds, and
	// what retention has removed. Nodes of earlier versions omit it.
	Others uint64 `json:"others,omitempty"`
	// Events is how many events were stored. Nodes of version 0.1 omit it.
	Events uint64 `json:"events"`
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
func (s *Store) Progress() Progress {
	s.stateMu.RLock()
	applied, hashes, last, removed := s.applied, slices.Clone(s.hashes), s.stateHash(), s.horizon.missing
	s.stateMu.RUnlock()
	if len(hashes) == 0 || hashes[len(hashes)-1] != last {
		hashes = append(hashes, last)
	}
	return Progress{
		Applied: applied.position, Counters: applied.Counters, Retained: applied.Unique - removed, StateHashes: hashes,
	}
}

// stateHash returns the StateHash of the last commit. The caller must hold stateMu.
func (s *summary) stateHash() StateHash {
	a := &s.applied
	b := slices.Clone(a.chain[:])
	for _, n := range []uint64{a.Received, a.Unique, a.Duplicates, a.Conflicts} {
		b = binary.BigEndian.AppendUint64(b, n)
	}
	hash := sha256.Sum256(b)
	return StateHash{
		Index: a.position.Index, Hash: binary.BigEndian.Uint64(hash[:]), Events: a.Unique,
		Others: s.others + a.lastMeter + a.meters + a.holds.stateHash(),
	}
}

// keepStateHash keeps the hash of the last commit if HasStateHash returns true for its index, and
// drops the oldest hash. The caller must hold stateMu.
func (s *summary) keepStateHash() {
	if HasStateHash(s.applied.position.Index) {
		s.hashes = append(s.hashes, s.stateHash())
		s.hashes = slices.Delete(s.hashes, 0, max(0, len(s.hashes)-keptHashes))
	}
}

// Uncompared is the prefix for the names of metadata that nodes don't compare. Nodes of earlier
// versions don't keep these entries, so nodes differ in them after a rolling upgrade.
const Uncompared = "~"

// Hidden is the prefix for the names of uncompared metadata that version 0.1.0 doesn't even see.
// Its "oncelog verify" reports every name that it doesn't know as corruption.
const Hidden = Uncompared + "~"

// Skipped is like Hidden, for version 0.2.0, which reads all hidden names.
const Skipped = Hidden + "~"

// These bytes follow kindMeta in the keys of hidden and skipped metadata. All versions skip keys
// with a byte that they don't know.
const (
	metaHidden  = 'h'
	metaSkipped = 'k'
)

// metaKey returns the key of an entry of the state machine's metadata.
func metaKey(name string) []byte {
	switch {
	case strings.HasPrefix(name, Skipped):
		return append([]byte{kindMeta, metaSkipped}, name...)
	case strings.HasPrefix(name, Hidden):
		return append([]byte{kindMeta, metaHidden}, name...)
	}
	return namedKey(name)
}

// hashMeta returns the hash of a metadata entry. It returns 0 if the entry doesn't exist or nodes
// don't compare it.
func hashMeta(name string, value []byte) uint64 {
	if value == nil || strings.HasPrefix(name, Uncompared) {
		return 0
	}
	h := xxhash.NewWithSeed(xxhash.Sum64String(name))
	_, _ = h.Write(value)
	return h.Sum64()
}

// LargestTopics returns the n topics with the most events, the largest first, and the number of all
// topics.
func (s *Store) LargestTopics(n int) (largest []oncelog.TopicStats, all int) {
	s.stateMu.RLock()
	defer s.stateMu.RUnlock()
	for i := range s.topics {
		t := &s.topics[i]
		if t.count == 0 || len(largest) == n && t.count <= largest[n-1].Count {
			continue
		}
		at, _ := slices.BinarySearchFunc(largest, t.count, func(l oncelog.TopicStats, count uint64) int {
			if l.Count >= count {
				return -1
			}
			return 1
		})
		largest = slices.Insert(largest, at, s.stats(uint32(i)))
		largest = largest[:min(n, len(largest))]
	}
	return largest, len(s.topics)
}

// topic contains what the store knows about a topic. Its id is its index in summary.topics.
type topic struct {
	name string
	// count is how many events were ever stored, and bytes the size of their records. last is the
	// id of the newest event.
	count, bytes, last uint64
	// first is the id of the first event that retention hasn't removed, or 0 if there is none.
	first uint64
	// removed describes the events that retention has removed.
	removed Removed
}

// add counts a new event.
func (t *topic) add(id uint64, r rawRecord) {
	t.count++
	t.bytes += uint64(len(r))
	t.last = id
	if t.first == 0 {
		t.first = id
	}
}

// topicHeader is the length of the numbers in an encoded topic. Each is a u64: count, bytes, last
// and first, followed by the last id, number and bytes of the removed events, which start at
// removedAt. The name follows the numbers.
const (
	topicHeader = 7 * 8
	removedAt   = 4 * 8
)

// numbers returns the numeric fields in the order of the encoding.
func (t *topic) numbers() [topicHeader / 8]*uint64 {
	return [...]*uint64{&t.count, &t.bytes, &t.last, &t.first, &t.removed.Last, &t.removed.Events, &t.removed.Bytes}
}

func (t *topic) encode() []byte {
	b := make([]byte, 0, topicHeader+len(t.name))
	for _, n := range t.numbers() {
		b = binary.BigEndian.AppendUint64(b, *n)
	}
	return append(b, t.name...)
}

func decodeTopic(value []byte) (topic, error) {
	if len(value) <= topicHeader || len(value) > topicHeader+oncelog.MaxNameBytes {
		return topic{}, fmt.Errorf("%w: topic of %d bytes", oncelog.ErrCorrupt, len(value))
	}
	var t topic
	for i, n := range t.numbers() {
		*n = binary.BigEndian.Uint64(value[8*i:])
	}
	t.name = string(value[topicHeader:])
	removedTooMuch := t.removed.Events > t.count || t.removed.Bytes > t.bytes || t.removed.Last > t.last
	if removedTooMuch || (t.first == 0) != (t.removed.Events == t.count) {
		return topic{}, fmt.Errorf("%w: the numbers of topic %q do not agree", oncelog.ErrCorrupt, t.name)
	}
	return t, nil
}

// hashRemoved returns the hash of what retention has removed, or 0 if it hasn't removed anything.
func (t *topic) hashRemoved() uint64 {
	if t.removed.Last == 0 {
		return 0
	}
	return xxhash.Sum64(t.encode()[removedAt:])
}

// stats returns a topic's statistics for the API.
func (s *summary) stats(id uint32) oncelog.TopicStats {
	t := &s.topics[id]
	return oncelog.TopicStats{
		Topic: t.name, Count: t.count, LastID: t.last,
		FirstID: t.first, Retained: t.count - t.removed.Events - s.horizon.holes[id], Bytes: t.bytes - t.removed.Bytes,
	}
}

// topicEntry is a value in the topic index. It describes one topic's events in one block, and is
// encoded as
//
//	0  u32      events
//	4  u32      length of their records in bytes
//	8  2 × u64  least and greatest timestamp, as instants
type topicEntry struct {
	events, bytes uint32
	span
}

// add adds an event of the topic.
func (e *topicEntry) add(r rawRecord) {
	at := r.instant()
	if e.events == 0 {
		e.span = span{at, at}
	}
	e.events++
	e.bytes += uint32(len(r))
	e.least, e.greatest = min(e.least, at), max(e.greatest, at)
}

func (e *topicEntry) put(dst []byte) {
	binary.BigEndian.PutUint32(dst, e.events)
	binary.BigEndian.PutUint32(dst[4:], e.bytes)
	binary.BigEndian.PutUint64(dst[8:], uint64(e.least))
	binary.BigEndian.PutUint64(dst[16:], uint64(e.greatest))
}

func parseTopicEntry(value []byte) (topicEntry, error) {
	if len(value) != topicValueLen {
		return topicEntry{}, fmt.Errorf("%w: topic index entry of %d bytes", oncelog.ErrCorrupt, len(value))
	}
	e := topicEntry{events: binary.BigEndian.Uint32(value), bytes: binary.BigEndian.Uint32(value[4:])}
	e.span = span{instant(binary.BigEndian.Uint64(value[8:])), instant(binary.BigEndian.Uint64(value[16:]))}
	if e.events == 0 || e.least > e.greatest {
		return topicEntry{}, fmt.Errorf("%w: topic index entry %x", oncelog.ErrCorrupt, value)
	}
	return e, nil
}

// currentTopicEntry decodes the entry at the iterator's position.
func currentTopicEntry(it *pebble.Iterator) (topicEntry, error) {
	value, err := it.ValueAndErr()
	if err != nil {
		return topicEntry{}, err
	}
	return parseTopicEntry(value)
}

// topicTally counts the new events of a transaction by topic.
type topicTally struct {
	// known and ids contain the store's topics. New topics are in fresh and freshIDs until commit.
	known    []topic
	ids      map[string]uint32
	fresh    []string
	freshIDs map[string]uint32

	// perTopic contains an element for each topic id. touched lists the topics that the transaction
	// changes, and inBlock those with events in the current block.
	perTopic []tally
	touched  []uint32
	inBlock  []uint32
}

type tally struct {
	touched bool
	// topic is the topic including the transaction's changes so far.
	topic
	// inBlock describes the topic's events in the current block.
	inBlock topicEntry
}

// reset clears the counts and keeps the buffers.
func (y *topicTally) reset() {
	for _, id := range y.touched {
		y.perTopic[id] = tally{}
	}
	clear(y.freshIDs)
	clear(y.fresh)
	y.known, y.ids = nil, nil
	y.fresh, y.touched, y.inBlock = y.fresh[:0], y.touched[:0], y.inBlock[:0]
}

// noTopic is not the id of any topic, so no dedup key with it is stored.
const noTopic = math.MaxUint32

// find returns the id of a topic, or noTopic.
func (y *topicTally) find(name []byte) uint32 {
	if id, ok := y.ids[string(name)]; ok {
		return id
	}
	if id, ok := y.freshIDs[string(name)]; ok {
		return id
	}
	return noTopic
}

// create gives a new topic the next id.
func (y *topicTally) create(name []byte) uint32 {
	if y.freshIDs == nil {
		y.freshIDs = make(map[string]uint32)
	}
	id := y.count()
	y.fresh = append(y.fresh, string(name))
	y.freshIDs[y.fresh[len(y.fresh)-1]] = id
	y.touch(id)
	return id
}

// count returns the number of topics.
func (y *topicTally) count() uint32 { return uint32(len(y.known) + len(y.fresh)) }

// current returns a topic with the transaction's changes so far.
func (y *topicTally) current(id uint32) *topic {
	if int(id) < len(y.perTopic) && y.perTopic[id].touched {
		return &y.perTopic[id].topic
	}
	return &y.known[id]
}

// touch returns the tally of a topic, and makes commit write the topic's entry.
func (y *topicTally) touch(id uint32) *tally {
	if n := int(id) + 1; n > len(y.perTopic) {
		y.perTopic = append(y.perTopic, make([]tally, n-len(y.perTopic))...)
	}
	v := &y.perTopic[id]
	if !v.touched {
		v.touched = true
		y.touched = append(y.touched, id)
		if int(id) < len(y.known) {
			v.topic = y.known[id]
		} else {
			v.name = y.fresh[int(id)-len(y.known)]
		}
	}
	return v
}

// add counts one new event.
func (y *topicTally) add(id uint32, event uint64, r rawRecord) {
	v := y.touch(id)
	v.topic.add(event, r)
	if v.inBlock.events == 0 {
		y.inBlock = append(y.inBlock, id)
	}
	v.inBlock.add(r)
}

// endBlock calls yield with the index entries of the current block, in the order in which its
// topics first occurred. Then it resets them.
func (y *topicTally) endBlock(yield func(topic uint32, e topicEntry)) {
	for _, id := range y.inBlock {
		yield(id, y.perTopic[id].inBlock)
		y.perTopic[id].inBlock = topicEntry{}
	}
	y.inBlock = y.inBlock[:0]
}
