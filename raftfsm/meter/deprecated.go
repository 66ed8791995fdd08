package meter

import (
	"encoding/binary"

	"github.com/oncelog/oncelog/raftfsm/internal/eval"
)

// Restore adds a hold from its key and value in the store. It doesn't count the hold.
//
// Deprecated: Use [Ledger.Load] and [Ledger.LoadHeld], which are faster.
func (l *Ledger) Restore(key, value []byte) error {
	if len(key) != 8+len(HoldKey{}) {
		return corruptHold(key)
	}
	h, ok := decodeHold(binary.BigEndian.Uint64(key), string(value))
	if !ok {
		return corruptHold(key)
	}
	l.add(HoldKey(key[8:]), &h)
	return nil
}

// Admits reports whether an event may be added under a limit, if nothing is held in the row.
//
// Deprecated: Use [Fits].
func (r *Row) Admits(e *eval.Reading, limit eval.Amount) bool {
	return Fits(r.Total, e.Amount, limit)
}
