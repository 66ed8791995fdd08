package era

import (
	"encoding/binary"
	"fmt"
)

// The layout of a [History] in the store and in the digests, in big endian:
//
//	 0  3 × u64  Started, Drops, Expired
//	24  i64      Horizon
//	32           the closed eras, and then the current one
//
// Each era has the fields of [Era] in their order:
//
//	 0  u32      Number
//	 4  u8       NeedsSurvey
//	 5  4 × u64  After, Through, Stored, Ended
//	37  i64      Greatest
//	45  2 × u64  Refused, RefusalHash
const (
	headerLen = 32
	eraLen    = 61
)

// AppendTo appends the encoded history, or nothing if it's nil. Each commit calls it, so it avoids reflection.
func (h *History) AppendTo(dst []byte) []byte {
	if h == nil {
		return dst
	}
	dst = appendNumbers(dst, h.Started, h.Drops, h.Expired, uint64(h.Horizon))
	for i := range h.Closed {
		dst = h.Closed[i].appendTo(dst)
	}
	return h.Current.appendTo(dst)
}

func (e *Era) appendTo(dst []byte) []byte {
	var needsSurvey byte
	if e.NeedsSurvey {
		needsSurvey = 1
	}
	dst = append(binary.BigEndian.AppendUint32(dst, e.Number), needsSurvey)
	return appendNumbers(dst, e.After, e.Through, e.Stored, e.Ended, uint64(e.Greatest), e.Refused, e.RefusalHash)
}

func appendNumbers(dst []byte, numbers ...uint64) []byte {
	for _, n := range numbers {
		dst = binary.BigEndian.AppendUint64(dst, n)
	}
	return dst
}

// Decode decodes the history of a topic, and checks that it accounts for all events that the topic has stored.
func Decode(data []byte, stored uint64) (*History, error) {
	if len(data) <= headerLen || (len(data)-headerLen)%eraLen != 0 {
		return nil, fmt.Errorf("%d bytes aren't a list of eras", len(data))
	}
	eras := make([]Era, (len(data)-headerLen)/eraLen)
	if _, err := binary.Decode(data[headerLen:], binary.BigEndian, eras); err != nil {
		return nil, err
	}
	h := &History{
		Current: eras[len(eras)-1], Closed: eras[:len(eras)-1],
		Started: binary.BigEndian.Uint64(data), Drops: binary.BigEndian.Uint64(data[8:]),
		Expired: binary.BigEndian.Uint64(data[16:]), Horizon: int64(binary.BigEndian.Uint64(data[24:])),
	}
	events := h.Expired
	for i := range eras {
		events += eras[i].Stored
	}
	if events != stored {
		return nil, fmt.Errorf("the eras have had %d events, but the topic has had %d", events, stored)
	}
	return h, nil
}
