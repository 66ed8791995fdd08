package store

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"sync"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/store/internal/dedup"
)

// This file connects the ledger of package meter, which decides about holds, with the dedup keys and the
// rows.

// holdsState is the part of the applied state that describes the holds.
type holdsState struct {
	// used means that the log has had a batch of holds, even if none was granted, or a balance.
	used bool
	// hash is the sum of the hashes of the open holds, and of the rows' held sums.
	hash uint64
	meter.HoldCounts
}

const holdsStateLen = 6 * 8

// numbers returns the numeric fields in the order of the encoding.
func (h *holdsState) numbers() [holdsStateLen / 8]*uint64 {
	return [...]*uint64{&h.hash, &h.Granted, &h.Refused, &h.Settled, &h.Released, &h.Expired}
}

// appendTo appends what version 7 adds to the applied state and to its hashes.
func (h *holdsState) appendTo(dst []byte) []byte {
	if !h.used {
		return dst
	}
	for _, n := range h.numbers() {
		dst = binary.BigEndian.AppendUint64(dst, *n)
	}
	return dst
}

// stateHash returns what the holds add to [StateHash.Others].
func (h *holdsState) stateHash() uint64 {
	if !h.used {
		return 0
	}
	return hashEntry(nil, h.appendTo(nil))
}

// Holds describes the holds after a commit.
type Holds struct {
	meter.HoldCounts
	// Used means that the log has had a batch of holds or a balance, so earlier versions can't open the store.
	Used bool
	// NextDeadline is at most the deadline of any open hold.
	NextDeadline uint64
}

// Holds describes the holds after the last commit.
func (s *lastCommit) Holds() Holds {
	s.stateMu.RLock()
	defer s.stateMu.RUnlock()
	return Holds{HoldCounts: s.applied.holds.HoldCounts, Used: s.applied.holds.used, NextDeadline: s.nextDeadline}
}

// Settles reports for each event whether publishing it would end an open hold. If events have the same
// key, only the first one would.
func (s *Store) Settles(events []oncelog.Event) ([]bool, error) {
	// Hash first, because the lock below delays the state machine.
	first := make(map[meter.HoldKey]int, len(events))
	for i, e := range slices.Backward(events) {
		first[holdKeyOf(e.Key())] = i
	}
	settles := make([]bool, len(events))
	err := s.readHolds(func(ledger *meter.Ledger) {
		for key, i := range first {
			settles[i] = ledger.Deadline(key) != 0
		}
	})
	if err != nil {
		return nil, err
	}
	return settles, nil
}

// IsHeldIn reports whether a key has an open hold with a limit on the meter with a number.
func (s *Store) IsHeldIn(key oncelog.Key, number uint32) (isHeld bool, err error) {
	hashed := holdKeyOf(key)
	err = s.readHolds(func(ledger *meter.Ledger) { isHeld = ledger.Names(hashed, number) })
	return isHeld, err
}

func holdKeyOf(key oncelog.Key) meter.HoldKey {
	topic := sha256.Sum256([]byte(key.Topic))
	return newHoldKey([8]byte(topic[:]), dedup.NewKey(noTopic, []byte(key.EventID)))
}

// readHolds calls read with the ledger. The state machine waits until it returns.
func (s *Store) readHolds(read func(*meter.Ledger)) error {
	gen, err := s.borrow()
	if err != nil {
		return err
	}
	defer s.giveBack()
	return s.metering.use(gen.db, &s.summary, func() error {
		read(&s.metering.holds)
		return nil
	})
}

// EarliestHolds returns a function that finds the earliest timestamp of a topic's open holds, see
// [meter.Ledger.Earliest]. It delays the state machine while it visits all holds.
func (s *Store) EarliestHolds() (func(topic string) (timestamp int64, isOpen bool), error) {
	var earliest map[[8]byte]int64
	if err := s.readHolds(func(ledger *meter.Ledger) { earliest = ledger.Earliest() }); err != nil {
		return nil, err
	}
	return func(topic string) (int64, bool) {
		hash := sha256.Sum256([]byte(topic))
		timestamp, isOpen := earliest[[8]byte(hash[:])]
		return timestamp, isOpen
	}, nil
}

// decideHolds places or releases the hold of each record of a batch, in order.
func (t *txn) decideHolds(events []stagedEvent, step *Step) []Outcome {
	outcomes, batchLimits := make([]Outcome, len(events)), step.Limits
	for i, e := range events {
		v := &t.slots[e.slot]
		limits := t.meters.nextLimits(&batchLimits)
		switch holder, ttl := step.Holds.At(i); {
		case v.ID != 0: // a key that has an outcome can't have a hold
			outcomes[i] = t.repeat(v.Value, e.record, limits)
		case ttl == 0: // that is how a batch encodes a release
			t.meters.holds.Release(t.meters.holdKey(e), holder)
		// A renewal passes, because its work is already in progress.
		case t.erasOf(e.topic).IsTooOld(e.record.Timestamp()) && t.meters.holds.Deadline(t.meters.holdKey(e)) == 0:
			outcomes[i] = tooOld
		default:
			outcomes[i] = t.meters.place(e, limits, holder, step.Tick, uint64(ttl))
			outcomes[i].Totals = t.meters.encodeFigures(limits)
		}
	}
	return outcomes
}

// place asks the ledger for a hold on an event whose key is new.
func (t *meterTxn) place(e stagedEvent, limits []meter.Limit, holder meter.Holder, now, ttl uint64) (o Outcome) {
	t.measure(e.record)
	request := meter.Request{Holder: holder, Deadline: now + ttl, Timestamp: e.record.Timestamp()}
	for _, limit := range limits {
		m := t.find(limit.Meter)
		// The node that received the hold has checked this, but the meter may be gone or changed since.
		// A negative hold would make room for other events, although it may never be settled.
		if !m.measures() || (eval.Amount{}).Exceeds(m.reading.Amount) {
			return Outcome{Refusal: Refusal{meter.NotHoldable, limit.Meter}}
		}
		request.Wants = append(request.Wants, t.want(m, limit.Most))
	}
	ledger, key := &t.holds, t.holdKey(e)
	exists := func(number uint32) bool { return t.find(number) != nil }
	o.Refusal.Reason, o.Refusal.Meter = ledger.Place(key, &request, exists)
	if o.Refusal.Reason == meter.OtherHolder {
		// The hold may be due, but still wait for its turn to expire. Like its TTL, the rest fits 32 bits.
		o.HeldMillis = uint32(max(ledger.Deadline(key), now) - now)
		o.ID = uint64(o.HeldMillis)
	}
	if o.Refusal.Reason == meter.NoRoom {
		t.refusedHolds.add(o.Refusal.Meter)
	}
	return o
}

// want returns what the current hold asks of a meter that measures it.
func (t *meterTxn) want(m *liveMeter, most eval.Amount) meter.Want {
	if m.isLate() {
		row := meter.AppendKey(nil, m.Number, m.reading.Group, m.reading.Window)
		return meter.Want{Share: meter.Share{Row: string(row), Amount: m.reading.Amount}, HasExpired: true}
	}
	return meter.Want{Share: meter.Share{Row: string(m.row.key[1:]), Amount: m.reading.Amount}, Limit: t.room(m.row, most)}
}

// settle ends the hold of a new event, and reports whether there was one.
func (t *meterTxn) settle(e stagedEvent) bool {
	ledger := &t.holds
	if ledger.Open() == 0 {
		return false
	}
	before := ledger.Settled
	ledger.Settle(t.holdKey(e))
	return ledger.Settled > before
}

// RefusedHolds returns how many holds didn't fit into a meter since the store was opened. It isn't part of
// the state, because nodes of earlier versions wouldn't count it.
func (s *Store) RefusedHolds(number uint32) uint64 { return s.metering.refusedHolds.of(number) }

// refusedHolds has [Store.RefusedHolds] by the number of the meter.
type refusedHolds struct {
	// mu guards counts. Unlike with metering.mu, a reader doesn't wait for a whole Write.
	mu     sync.Mutex
	counts map[uint32]uint64
}

func (r *refusedHolds) of(number uint32) uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.counts[number]
}

func (r *refusedHolds) add(number uint32) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.counts == nil {
		r.counts = make(map[uint32]uint64)
	}
	r.counts[number]++
}

// holdKey returns the key of an event's hold. Every new event needs it while a hold is open, so it reuses
// the hash in the dedup key, and caches those of the topics.
func (t *meterTxn) holdKey(e stagedEvent) meter.HoldKey {
	topic, cached := t.topicHashes[e.topic]
	if !cached {
		hash := sha256.Sum256(e.record.Topic())
		topic = [8]byte(hash[:])
		// All topics that don't exist yet share noTopic, so caching one's hash would give it to the others.
		if e.topic != noTopic {
			t.topicHashes[e.topic] = topic
		}
	}
	return newHoldKey(topic, t.slots[e.slot].Key)
}

// newHoldKey joins the hashes of a topic and an event_id.
func newHoldKey(topic [8]byte, event dedup.Key) (key meter.HoldKey) {
	copy(key[:], topic[:])
	binary.BigEndian.PutUint64(key[8:], event.Hi)
	binary.BigEndian.PutUint64(key[16:], event.Lo)
	return key
}
