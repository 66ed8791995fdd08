package meter

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
)

// HoldKey identifies a hold by the key of its event: 8 bytes of the topic's SHA-256, and 16 bytes of the
// event_id's. It can't use the topic's id, because a hold creates no topic.
type HoldKey [8 + 16]byte

// Holder is the start of the SHA-256 of a holder's name.
type Holder [HashBytes]byte

// HolderOf returns the holder with a name.
func HolderOf(name string) Holder {
	hash := sha256.Sum256([]byte(name))
	return Holder(hash[:HashBytes])
}

// Hold is an event that hasn't happened yet. It reserves its amounts in some rows.
type Hold struct {
	Holder Holder
	// Deadline is when the hold expires, in milliseconds of the log's own time.
	Deadline uint64
	// Shares has one element for each meter of the hold's limits.
	Shares []Share
}

// Share is what a hold reserves in one row.
type Share struct {
	// Row is the row's key, see [AppendKey].
	Row string
	// Amount is never negative. It's 0 after the row was forgotten, or its meter removed.
	Amount eval.Amount
}

// Meter returns the number of the share's meter.
func (s *Share) Meter() uint32 { return Prefix(s.Row[:numberBytes]).Meter() }

// Request asks for a hold, or repeats one.
type Request struct {
	Holder   Holder
	Deadline uint64
	Wants    []Want
	// Timestamp is the event's, for [Ledger.Earliest].
	Timestamp int64
}

// Want is a share that a request asks for.
type Want struct {
	Share
	// Total is the row's total, which includes no holds.
	Total, Limit eval.Amount
	// HasExpired means that the meter no longer keeps the row, so Total and Limit are unknown.
	HasExpired bool
}

// Fits reports whether an amount may be added to what is used of a limit. An amount that isn't
// positive always fits, so a refund is stored even if the row is above its limit.
func Fits(used, amount, limit eval.Amount) bool {
	return !amount.Exceeds(eval.Amount{}) || !used.Plus(amount).Exceeds(limit)
}

// amountIn returns what the hold reserves in a row, and whether it names the row.
func (h *Hold) amountIn(row string) (amount eval.Amount, names bool) {
	for _, s := range h.Shares {
		if s.Row == row {
			return s.Amount, true
		}
	}
	return amount, false
}

// isRepeatedBy reports whether a request names the rows of the hold. The shares of removed meters don't
// count: the request may leave them out, or name the meters that have replaced them.
func (h *Hold) isRepeatedBy(r *Request, exists func(meter uint32) bool) bool {
	for _, s := range h.Shares {
		if exists(s.Meter()) && !slices.ContainsFunc(r.Wants, func(w Want) bool { return w.Row == s.Row }) {
			return false
		}
	}
	return len(r.Wants) <= len(h.Shares)
}

// encodeValue returns the hold without its deadline, which the store has in the key. The holder comes
// first. Each share follows as the row's key and the amount in its shortest plain form, both after their
// length as a u8.
func (h *Hold) encodeValue() string {
	value := append(make([]byte, 0, 128), h.Holder[:]...)
	for _, s := range h.Shares {
		value = appendCounted(value, s.Row)
		start := len(value) + 1
		value = s.Amount.AppendTo(append(value, 0))
		value[start-1] = byte(len(value) - start)
	}
	return string(value)
}

// decodeHold decodes what encodeValue returns.
func decodeHold(deadline uint64, value string) (h Hold, ok bool) {
	if len(value) < len(h.Holder) {
		return h, false
	}
	h.Deadline = deadline
	for rest := value[copy(h.Holder[:], value):]; rest != ""; {
		var s Share
		var amount string
		if s.Row, rest, ok = cutCounted(rest); !ok || len(s.Row) < numberBytes+windowBytes {
			return h, false
		}
		if amount, rest, ok = cutCounted(rest); !ok {
			return h, false
		}
		if s.Amount, ok = eval.ParseSum([]byte(amount)); !ok {
			return h, false
		}
		h.Shares = append(h.Shares, s)
	}
	return h, true
}

// nothing is the encoded amount of a share that was forgotten.
const nothing = "0"

// encodedShares yields the row and the encoded amount of each share in a result of encodeValue.
func encodedShares(value string) iter.Seq2[string, string] {
	return func(yield func(row, amount string) bool) {
		for rest := value[len(Holder{}):]; rest != ""; {
			var row, amount string
			row, rest, _ = cutCounted(rest)
			amount, rest, _ = cutCounted(rest)
			if !yield(row, amount) {
				return
			}
		}
	}
}

// reservesIn reports whether an encoded hold reserves something in a row with a prefix.
func reservesIn(value, prefix string) bool {
	for row, amount := range encodedShares(value) {
		if amount != nothing && strings.HasPrefix(row, prefix) {
			return true
		}
	}
	return false
}

// appendCounted appends a text after its length as a u8.
func appendCounted(dst []byte, text string) []byte {
	return append(append(dst, byte(len(text))), text...)
}

// cutCounted cuts off a text that follows its length as a u8.
func cutCounted(data string) (text, rest string, ok bool) {
	if data == "" || len(data) <= int(data[0]) {
		return "", "", false
	}
	end := 1 + int(data[0])
	return data[1:end], data[end:], true
}

// Terms has the holder and the TTL for each record of a batch of holds: the [Holder], and the TTL in
// milliseconds as a big endian u32. A TTL of 0 releases the holder's hold.
type Terms []byte

// TermBytes is the length of one record's terms.
const TermBytes = HashBytes + 4

// Append appends the terms of the next record.
func (t Terms) Append(holder Holder, ttl uint32) Terms {
	return binary.BigEndian.AppendUint32(append(t, holder[:]...), ttl)
}

// At returns the terms of the record with an index.
func (t Terms) At(i int) (holder Holder, ttl uint32) {
	own := t[i*TermBytes:]
	return Holder(own[:HashBytes]), binary.BigEndian.Uint32(own[HashBytes:])
}

func corruptHold(key []byte) error {
	return fmt.Errorf("%w: the hold %x can't be decoded", oncelog.ErrCorrupt, key)
}
