package store

import (
	"fmt"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/meter"
)

// meterAudit recomputes the hashes that the transactions have kept up to date.
type meterAudit struct {
	// entries is the sum of the hashes of all definitions, counts and keys of refused events. rows has
	// the sum for the rows of each meter.
	entries uint64
	rows    map[uint32]uint64
	// holds is the sum for the open holds and the held sums.
	holds uint64
}

// addRow adds a row, or one of its archived allowances, spans or months.
func (a *meterAudit) addRow(key, value []byte) error {
	row := key[1:]
	// The others' keys are the row's key plus a period or a month. If one is too short, ParseKey reports it.
	switch key[0] {
	case kindAllowance, kindSpan:
		row = row[:max(0, len(row)-meter.PeriodBytes)]
	case kindMonth:
		row = row[:max(0, len(row)-monthBytes)]
	}
	number, _, err := meter.ParseKey(row)
	if err != nil {
		return err
	}
	if a.rows == nil {
		a.rows = make(map[uint32]uint64)
	}
	a.rows[number] += hashEntry(key, value)
	return nil
}

func (a *meterAudit) compare(sum *summary) error {
	for _, m := range sum.meters {
		if a.rows[m.Number] != m.RowsHash {
			return fmt.Errorf("%w: a row of the meter %s is damaged or missing", oncelog.ErrCorrupt, m.Name)
		}
		delete(a.rows, m.Number)
	}
	if len(a.rows) > 0 {
		return fmt.Errorf("%w: there are rows of a meter that doesn't exist", oncelog.ErrCorrupt)
	}
	if a.entries != sum.applied.meters {
		return fmt.Errorf("%w: a meter or the key of a refused event is damaged or missing", oncelog.ErrCorrupt)
	}
	if a.holds != sum.applied.holds.hash {
		return errHolds
	}
	return nil
}
