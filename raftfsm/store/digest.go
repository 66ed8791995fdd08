package store

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

// digest returns the hash of the whole state: the chain, the counters, the topics sorted by id, and
// their eras, the erased events, the meters and the holds if there are any.
func digest(a *appliedState, topics []layout.Topic, erased view.ErasedSet) [sha256.Size]byte {
	h := sha256.New()
	h.Write(a.chain[:])
	var b []byte
	for _, n := range []uint64{a.Received, a.Unique, a.Duplicates, a.Conflicts, uint64(len(topics))} {
		b = binary.BigEndian.AppendUint64(b, n)
	}
	h.Write(b)
	for i := range topics {
		// The length marks where the name ends, so different lists of topics can't have the same bytes.
		b = append(b[:0], byte(len(topics[i].Name)))
		b = append(b, topics[i].Encode()...)
		h.Write(topics[i].Eras.AppendTo(b))
	}
	// Features that aren't in use add nothing, so the digest matches that of versions without them.
	if erased.Len() > 0 {
		h.Write(binary.BigEndian.AppendUint64(b[:0], erased.Sum()))
	}
	h.Write(a.holds.appendTo(a.appendMeters(b[:0])))
	return [sha256.Size]byte(h.Sum(nil))
}

// chainAfter returns the chain after the block with an event. For an event in a run, it returns the chain before the
// run, which covers the same records, and stays the same while later blocks join the run.
func (s *Store) chainAfter(id uint64) (c layout.Chain, err error) {
	gen, err := s.borrow()
	if err != nil {
		return c, err
	}
	defer s.giveBack()
	c, err = view.Iterate(gen.db, layout.KeysOf(kindBlock), func(it *pebble.Iterator) (layout.Chain, error) {
		if !it.SeekLT(layout.BlockKey(id + 1)) {
			return layout.Chain{}, view.Missing(id)
		}
		b, err := layout.CurrentBlock(it)
		if err != nil {
			return layout.Chain{}, err
		}
		if b.IsRun() {
			return b.Run().Before, nil
		}
		return layout.ChainBefore(it, b.Last()+1)
	})
	// Retention may have deleted the anchor or the blocks during these reads. It sets floor before that.
	if id < gen.blocks.Floor() {
		return c, view.ErrRemoved
	}
	return c, view.ReadError(err)
}

// anchorInterval is how many blocks apart the anchors are. An anchor stores the chain before a
// block. With it, Verify can locate damage, and can check the rest of the chain if earlier blocks
// were deleted.
const anchorInterval = 64

// hasAnchor reports whether the n-th block has an anchor. The first block has the number 1.
func hasAnchor(n uint64) bool { return n%anchorInterval == 0 }

// addAnchor counts the block that begins with first, and writes its anchor if it has one.
func (t *txn) addAnchor(first uint64) {
	t.applied.blocks++
	if !hasAnchor(t.applied.blocks) {
		return
	}
	if err := t.batch.Set(layout.AnchorKey(first), t.applied.chain[:], nil); err != nil {
		t.err = err
	}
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
	// Others is a hash of everything else: the state machine's metadata, the meters, the holds, the eras, and what
	// retention has removed.
	Others uint64 `json:"others,omitempty"`
	// Events is how many events were stored. Nodes of version 0.1 omit it.
	Events uint64 `json:"events"`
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
