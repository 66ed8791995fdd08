package meter

import (
	"bytes"
	"hash/maphash"

	"github.com/oncelog/oncelog/raftfsm/internal/eval"
)

// heldSums has the sum of all shares in each row. There can be millions, so nearly all take 24 bytes, which
// the garbage collector needn't look into. The zero heldSums is empty.
//
// Invariant: each sum is positive, and in only one of the maps. A row without holds is in neither.
type heldSums struct {
	short map[rowID]shortSum
	long  map[rowID]eval.Amount
}

// shortSum is the text of a sum, padded with zero bytes.
type shortSum [12]byte

// rowID is a hash of 96 bits that stands for a row's key, as in the store's cache of rows. Its seeds are
// secret, so nobody can choose texts whose rows collide.
type rowID [3]uint32

var rowSeeds = [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()}

func idOfRow(row []byte) rowID {
	first := maphash.Bytes(rowSeeds[0], row)
	return rowID{uint32(first), uint32(first >> 32), uint32(maphash.Bytes(rowSeeds[1], row))}
}

func (h *heldSums) get(row []byte) eval.Amount {
	if h.short == nil { // without holds, an event with a limit needs no hash
		return eval.Amount{}
	}
	id := idOfRow(row)
	if text, found := h.short[id]; found {
		sum, _ := eval.ParseSum(bytes.TrimRight(text[:], "\x00")) // set has written it
		return sum
	}
	return h.long[id]
}

func (h *heldSums) set(row []byte, sum eval.Amount) {
	if h.short == nil {
		h.short = make(map[rowID]shortSum)
		h.long = make(map[rowID]eval.Amount)
	}
	var buffer [48]byte
	var short shortSum
	id := idOfRow(row)
	delete(h.long, id)
	switch text := sum.AppendTo(buffer[:0]); {
	case !sum.Exceeds(eval.Amount{}):
		delete(h.short, id)
	case len(text) <= len(short):
		copy(short[:], text)
		h.short[id] = short
	default:
		delete(h.short, id)
		h.long[id] = sum
	}
}
