package meter

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/google/btree"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
)

// These limits are part of the log's format.
const (
	// MaxHolds is how many holds can be open.
	MaxHolds = oncelog.MaxHolds
	// MaxExpiries is how many holds one entry of the Raft log expires.
	MaxExpiries = 10_000
)

// HoldCounts counts holds since the log was created. A repetition doesn't count as granted again.
type HoldCounts struct{ Granted, Refused, Settled, Released, Expired uint64 }

// Open returns the number of open holds.
func (c HoldCounts) Open() uint64 { return c.Granted - c.Settled - c.Released - c.Expired }

// Ledger has all open holds in memory, and decides about new ones. It notes what changes, so that the
// store can write that. The zero Ledger is empty. A Ledger isn't safe for concurrent use.
type Ledger struct {
	HoldCounts
	// open has the holds in their encoded form, which the garbage collector needn't look into.
	open   map[HoldKey]openHold
	filter keyFilter
	// byDeadline has an element for each hold in open.
	byDeadline *btree.BTreeG[expiry]
	held       heldSums

	// changedHolds lists the changes of open in order. changedRows has the former sum of each row whose
	// element in held has changed.
	changedHolds []HoldChange
	changedRows  map[string]eval.Amount
}

type openHold struct {
	deadline uint64
	value    string
	// timestamp is the earliest of its requests, in nanoseconds since 1970. It isn't part of the state, so it's 0 from a
	// restart until the hold is renewed.
	timestamp int64
}

// expiry is a hold's place in the order of expiry.
type expiry struct {
	deadline uint64
	key      HoldKey
}

func (e expiry) compare(other expiry) int {
	if e.deadline != other.deadline {
		return cmp.Compare(e.deadline, other.deadline)
	}
	return bytes.Compare(e.key[:], other.key[:])
}

func (e expiry) isBefore(other expiry) bool { return e.compare(other) < 0 }

// Held returns the sum of what the open holds reserve in a row.
func (l *Ledger) Held(row []byte) eval.Amount { return l.held.get(row) }

// Deadline returns when a hold expires, or 0 if it isn't open.
func (l *Ledger) Deadline(key HoldKey) uint64 { return l.open[key].deadline }

// Names reports whether a hold is open, and has a share in a meter.
func (l *Ledger) Names(key HoldKey, meter uint32) bool {
	h, isOpen := l.find(key)
	return isOpen && slices.ContainsFunc(h.Shares, func(s Share) bool { return s.Meter() == meter })
}

// NextDeadline returns when the next hold expires, or 0 if none is open.
func (l *Ledger) NextDeadline() uint64 {
	if len(l.open) == 0 {
		return 0
	}
	first, _ := l.byDeadline.Min()
	return first.deadline
}

// Place grants a hold, or returns the reason why it doesn't and changes no hold. With [NoRoom] and
// [Expired], it also returns the first such meter. exists reports whether a meter is still there.
//
// If the holder already has the hold, each amount and the deadline become the larger of the old and the
// new one. So repetitions can arrive in any order.
func (l *Ledger) Place(key HoldKey, r *Request, exists func(meter uint32) bool) (_ Reason, meter uint32) {
	old, isOpen := l.find(key)
	switch {
	case isOpen && old.Holder != r.Holder:
		return OtherHolder, 0
	case isOpen && !old.isRepeatedBy(r, exists):
		return OtherRows, 0
	}
	next := Hold{Holder: r.Holder, Deadline: max(old.Deadline, r.Deadline)}
	for _, w := range r.Wants {
		// The row's held sum includes what this hold had, so only the increase must fit.
		had, _ := old.amountIn(w.Row)
		if w.HasExpired && w.Amount.Exceeds(had) {
			return Expired, w.Meter()
		}
		if !Fits(w.Total.Plus(l.Held([]byte(w.Row))), w.Amount.Minus(had), w.Limit) {
			l.Refused++
			return NoRoom, w.Meter()
		}
		if had.Exceeds(w.Amount) {
			w.Amount = had
		}
		next.Shares = append(next.Shares, w.Share)
	}
	earliest := r.Timestamp
	if known := l.open[key].timestamp; known != 0 { // the settlement may have any request's timestamp
		earliest = min(earliest, known)
	}
	switch {
	case isOpen:
		l.remove(key, &old)
	case len(l.open) >= MaxHolds:
		return TooManyHolds, 0
	default:
		l.Granted++
	}
	l.add(key, &next)
	placed := l.open[key]
	placed.timestamp = earliest
	l.open[key] = placed
	return 0, 0
}

// Earliest returns the earliest timestamp of each topic's open holds, by the topic's part of a [HoldKey]. A hold whose
// timestamp is unknown counts as 1970. The result can differ between nodes, so it must not affect the state.
func (l *Ledger) Earliest() map[[8]byte]int64 {
	earliest := make(map[[8]byte]int64)
	for key, h := range l.open {
		topic := [8]byte(key[:])
		if other, ok := earliest[topic]; !ok || h.timestamp < other {
			earliest[topic] = h.timestamp
		}
	}
	return earliest
}

// Release ends a hold if it's this holder's.
func (l *Ledger) Release(key HoldKey, holder Holder) {
	if h, isOpen := l.find(key); isOpen && h.Holder == holder {
		l.remove(key, &h)
		l.Released++
	}
}

// Settle ends the hold of an event that is being published, whoever has the hold.
func (l *Ledger) Settle(key HoldKey) {
	if h, isOpen := l.find(key); isOpen {
		l.remove(key, &h)
		l.Settled++
	}
}

// Expire ends up to [MaxExpiries] holds whose time is up, ordered by deadline and key.
func (l *Ledger) Expire(now uint64) {
	for n := 0; n < MaxExpiries && len(l.open) > 0; n++ {
		first, _ := l.byDeadline.Min()
		// Both times are rounded down to milliseconds, so at the deadline itself, a moment may be left.
		if first.deadline >= now {
			return
		}
		h, _ := l.find(first.key)
		l.remove(first.key, &h)
		l.Expired++
	}
}

// Forget drops what is held in some rows. The holds stay open, so they keep their keys.
func (l *Ledger) Forget(rows Prefix) {
	prefix := string(rows)
	var affected []expiry
	for key, o := range l.open {
		if reservesIn(o.value, prefix) {
			affected = append(affected, expiry{o.deadline, key})
		}
	}
	slices.SortFunc(affected, expiry.compare) // the store writes sorted keys much faster
	l.changedHolds = slices.Grow(l.changedHolds, 2*len(affected))
	var value []byte
	// Removing a meter can affect every hold, so this leaves their other shares and their order alone.
	for _, at := range affected {
		old := l.open[at.key].value
		value = append(value[:0], old[:len(Holder{})]...)
		for row, text := range encodedShares(old) {
			if strings.HasPrefix(row, prefix) {
				amount, _ := eval.ParseSum([]byte(text))
				l.addToRow(row, eval.Amount{}.Minus(amount))
				text = nothing
			}
			value = appendCounted(appendCounted(value, row), text)
		}
		next := l.open[at.key]
		next.value = string(value)
		l.open[at.key] = next
		l.changedHolds = append(l.changedHolds,
			HoldChange{at: at, Value: old, Removed: true}, HoldChange{at: at, Value: next.value})
	}
}

func (l *Ledger) find(key HoldKey) (h Hold, isOpen bool) {
	if !l.filter.mayHave(&key) {
		return h, false
	}
	o, isOpen := l.open[key]
	if isOpen {
		h, _ = decodeHold(o.deadline, o.value) // add has encoded it
	}
	return h, isOpen
}

// insert adds a hold without its shares' sums, and notes no change.
func (l *Ledger) insert(at expiry, value string) {
	if l.open == nil {
		l.open = make(map[HoldKey]openHold)
		l.byDeadline = btree.NewG(16, expiry.isBefore)
	}
	l.open[at.key] = openHold{deadline: at.deadline, value: value}
	l.filter.add(&at.key)
	l.byDeadline.ReplaceOrInsert(at)
}

func (l *Ledger) add(key HoldKey, h *Hold) {
	at, value := expiry{h.Deadline, key}, h.encodeValue()
	l.insert(at, value)
	l.changedHolds = append(l.changedHolds, HoldChange{at: at, Value: value})
	for _, s := range h.Shares {
		l.addToRow(s.Row, s.Amount)
	}
}

func (l *Ledger) remove(key HoldKey, h *Hold) {
	at := expiry{h.Deadline, key}
	l.changedHolds = append(l.changedHolds, HoldChange{at: at, Value: l.open[key].value, Removed: true})
	delete(l.open, key)
	l.byDeadline.Delete(at)
	for _, s := range h.Shares {
		l.addToRow(s.Row, eval.Amount{}.Minus(s.Amount))
	}
}

func (l *Ledger) addToRow(row string, amount eval.Amount) {
	before := l.Held([]byte(row))
	if l.changedRows == nil {
		l.changedRows = make(map[string]eval.Amount)
	}
	if _, noted := l.changedRows[row]; !noted {
		l.changedRows[row] = before
	}
	l.held.set([]byte(row), before.Plus(amount))
}

// HoldChange is a hold that was added to a [Ledger], or removed from it.
type HoldChange struct {
	at      expiry
	Value   string
	Removed bool
}

// AppendKey appends the hold's key in the store: its deadline as a big endian u64, and its [HoldKey]. So
// holds are written, and expire, nearly in the order of their keys, which is the cheapest for the store.
func (c *HoldChange) AppendKey(dst []byte) []byte {
	return append(binary.BigEndian.AppendUint64(dst, c.at.deadline), c.at.key[:]...)
}

// Replaces reports whether the change adds a hold under the key that the previous change has removed.
func (c *HoldChange) Replaces(previous *HoldChange) bool {
	return previous.Removed && c.at == previous.at
}

// RowChange is a row whose held sum may have changed.
type RowChange struct {
	Row           string
	Before, After eval.Amount
}

// ChangedHolds returns the changes since [Ledger.Commit], in order.
func (l *Ledger) ChangedHolds() []HoldChange { return l.changedHolds }

// ChangedRows yields each row that has changed since [Ledger.Commit] once, in no particular order.
func (l *Ledger) ChangedRows() iter.Seq[RowChange] {
	return func(yield func(RowChange) bool) {
		for row, before := range l.changedRows {
			if !yield(RowChange{row, before, l.Held([]byte(row))}) {
				return
			}
		}
	}
}

// Commit forgets the changes, which the store has written.
func (l *Ledger) Commit() {
	l.changedHolds, l.changedRows = nil, nil
	if len(l.open) == 0 { // a map never shrinks
		*l = Ledger{HoldCounts: l.HoldCounts}
	}
	l.filter.refresh(len(l.open), maps.Keys(l.open))
}

// Load adds a hold from its key and value in the store, which the caller must check for damage. It doesn't
// count the hold, note a change, or add the shares to their rows: [Ledger.LoadHeld] sets those sums.
func (l *Ledger) Load(key, value []byte) error {
	if len(key) != 8+len(HoldKey{}) || len(value) < len(Holder{}) {
		return corruptHold(key)
	}
	l.insert(expiry{binary.BigEndian.Uint64(key), HoldKey(key[8:])}, string(value))
	return nil
}

// LoadHeld sets what is held in a row from the text in the store.
func (l *Ledger) LoadHeld(row, text []byte) error {
	sum, ok := eval.ParseSum(text)
	if !ok {
		return corruptHold(row)
	}
	l.held.set(row, sum)
	return nil
}

// HasRightSums adds up all shares again, and reports whether that gives the sums from [Ledger.LoadHeld].
func (l *Ledger) HasRightSums() bool {
	var sums heldSums
	for _, o := range l.open {
		h, ok := decodeHold(o.deadline, o.value)
		if !ok {
			return false
		}
		for _, s := range h.Shares {
			sums.set([]byte(s.Row), sums.get([]byte(s.Row)).Plus(s.Amount))
		}
	}
	isSame := func(a, b eval.Amount) bool { return !a.Exceeds(b) && !b.Exceeds(a) }
	return maps.Equal(sums.short, l.held.short) && maps.EqualFunc(sums.long, l.held.long, isSame)
}
