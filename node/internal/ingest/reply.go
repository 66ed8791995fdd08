package ingest

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// A leader's reply to a forwarded batch consists of a code and one big-endian u64 per event: the id
// shifted left by two, with bit 1 set for a duplicate and bit 0 for a conflict.
const (
	replyApplied   = 0
	replyExpired   = 1
	replyNotMember = 2
	// replyRejected is added to a rejection's number. See [raftfsm.RejectionNumber].
	replyRejected = 2
	// replyMetered is replyApplied with more for each event, see [meteredHeader].
	replyMetered = 255
)

// These are the low bits of an event's u64.
const (
	conflictBit  = 1
	duplicateBit = 2
	flagBits     = 2
)

// EncodeReply encodes a leader's reply to a batch. Errors of the state machine become part of the
// reply. EncodeReply returns all other errors, which the caller must report to the node.
func EncodeReply(outcomes []store.Outcome, err error) ([]byte, error) {
	switch {
	case errors.Is(err, raftfsm.ErrSessionExpired):
		return []byte{replyExpired}, nil
	case errors.Is(err, raftfsm.ErrNotMember):
		return []byte{replyNotMember}, nil
	case raftfsm.IsRejection(err):
		return []byte{byte(replyRejected + raftfsm.RejectionNumber(err))}, nil
	case err != nil:
		return nil, err
	}
	reply := make([]byte, 1, 1+8*len(outcomes))
	// The code stays replyApplied whenever that is enough, because versions without meters know no
	// other code for success.
	if slices.ContainsFunc(outcomes, isMetered) {
		reply[0] = replyMetered
	}
	for _, o := range outcomes {
		word := o.ID << flagBits
		if o.Duplicate {
			word |= duplicateBit
		}
		if o.Conflict {
			word |= conflictBit
		}
		reply = binary.BigEndian.AppendUint64(reply, word)
		if reply[0] == replyMetered {
			reply = appendMetered(reply, &o)
		}
	}
	return reply, nil
}

// DecodeReply returns the arguments of EncodeReply. If it can't decode the reply, the error is an
// oncelog.ErrOutcomeUnknown, because the leader may have applied the batch.
func DecodeReply(reply []byte) ([]store.Outcome, error) {
	if len(reply) == 0 {
		return nil, unreadable(reply)
	}
	switch reply[0] {
	case replyApplied, replyMetered:
	case replyExpired:
		return nil, raftfsm.ErrSessionExpired
	case replyNotMember:
		return nil, raftfsm.ErrNotMember
	default:
		if err := raftfsm.Rejection(int(reply[0]) - replyRejected); err != nil {
			return nil, err
		}
		return nil, fmt.Errorf("%w: the leader's reply cannot be read: code %d", oncelog.ErrOutcomeUnknown, reply[0])
	}
	outcomes := make([]store.Outcome, 0, len(reply)/8)
	for rest := reply[1:]; len(rest) > 0; {
		if len(rest) < 8 {
			return nil, unreadable(reply)
		}
		word := binary.BigEndian.Uint64(rest)
		o := store.Outcome{ID: word >> flagBits, Duplicate: word&duplicateBit != 0, Conflict: word&conflictBit != 0}
		rest = rest[8:]
		if reply[0] == replyMetered {
			var ok bool
			if rest, ok = decodeMetered(rest, &o); !ok {
				return nil, unreadable(reply)
			}
		}
		outcomes = append(outcomes, o)
	}
	return outcomes, nil
}

func unreadable(reply []byte) error {
	return fmt.Errorf("%w: the leader's reply cannot be read: %d bytes", oncelog.ErrOutcomeUnknown, len(reply))
}

// meteredHeader is the length of what follows each u64 in a reply with the code replyMetered: the
// reason of a refusal as a u8, its meter as a u32, and the length of the totals as a u16. The totals
// come next.
const meteredHeader = 1 + 4 + 2

// erasedMark takes the place of the meter for a duplicate of an erased event, because the u64 has no bit left. No meter
// has this number.
const erasedMark = math.MaxUint32

func isMetered(o store.Outcome) bool { return o.IsRefused() || o.Totals != "" || o.Erased }

func appendMetered(dst []byte, o *store.Outcome) []byte {
	number := o.Refusal.Meter
	if o.Erased {
		number = erasedMark
	}
	dst = binary.BigEndian.AppendUint32(append(dst, byte(o.Refusal.Reason)), number)
	return append(binary.BigEndian.AppendUint16(dst, uint16(len(o.Totals))), o.Totals...)
}

// decodeMetered decodes what appendMetered appends. ok is false if data is cut off.
func decodeMetered(data []byte, o *store.Outcome) (rest []byte, ok bool) {
	if len(data) < meteredHeader {
		return nil, false
	}
	end := meteredHeader + int(binary.BigEndian.Uint16(data[5:]))
	if len(data) < end {
		return nil, false
	}
	o.Refusal = store.Refusal{Reason: meter.Reason(data[0]), Meter: binary.BigEndian.Uint32(data[1:])}
	if o.Refusal == (store.Refusal{Meter: erasedMark}) {
		o.Erased = true
		o.Refusal = store.Refusal{}
	}
	// The format has no field for the time that the other holder has left. A hold has no position, so
	// the time takes the place of the id.
	if o.Refusal.Reason == meter.OtherHolder {
		o.HeldMillis = uint32(o.ID)
	}
	o.Totals = string(data[meteredHeader:end])
	return data[end:], true
}
