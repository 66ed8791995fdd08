package metering

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// prefixesAtOnce is how many ranges of rows one entry removes. For each of them, the state machine looks
// through its cached rows and all open holds, while publishers wait.
const prefixesAtOnce = 16

// Forget removes the rows of some groups, lists that among the erasures, and has all nodes purge the
// rows. by names who asked for it.
func (s *Service) Forget(ctx context.Context, f oncelog.Forgetting, by string) (done oncelog.Forgotten, err error) {
	if err := f.Validate(); err != nil {
		return done, err
	}
	err = s.withCurrent(ctx, f.Meter, oncelog.Linearizable, func(m *meter.State) error {
		done, err = s.forget(ctx, m, f, by)
		return err
	})
	return done, err
}

func (s *Service) forget(ctx context.Context, m *meter.State, f oncelog.Forgetting, by string) (done oncelog.Forgotten, err error) {
	selection, err := m.Plan.SelectToForget(f.Where)
	if err != nil {
		return done, err
	}
	// A later step would bring the rows back. A balance that has failed takes no more steps, but may have rows.
	if m.IsCounting() {
		return done, checkReady(m)
	}
	prefixes, rows, err := s.findRows(ctx, m, &selection)
	if err != nil {
		return done, err
	}
	var operations []raftfsm.Operation
	for _, prefix := range prefixes {
		operations = append(operations, raftfsm.NewForgetRows(meter.Prefix(prefix)))
	}
	// The note comes last, so it's only listed if all rows are gone. It must be in one batch with its scope.
	last := max(len(operations)-prefixesAtOnce, 0)
	note := raftfsm.NewErasureNote(forgotten(rows, m.Name), by, f.Reason)
	end := append(raftfsm.NewScope(m.Number, selection.Texts), note)
	batches := slices.Collect(slices.Chunk(operations[:last], prefixesAtOnce))
	for _, batch := range append(batches, append(operations[last:], end...)) {
		if err := s.propose(ctx, f.Meter, batch...); err != nil {
			return done, err
		}
	}
	// The purges have only just begun.
	return oncelog.Forgotten{Rows: rows, Pending: slices.Sorted(maps.Values(s.Cluster.Members()))}, nil
}

func forgotten(rows uint64, name string) string {
	if rows == 1 {
		return "forgot 1 row of the meter " + name
	}
	return fmt.Sprintf("forgot %d rows of the meter %s", rows, name)
}

// findRows returns the number of the selected rows, and prefixes of keys that cover exactly these rows. A
// prefix ends with the last field that has a condition. If an earlier field has none, there is one prefix
// for each text that the rows and the open holds have in it.
func (s *Service) findRows(
	ctx context.Context, m *meter.State, selection *query.Selection,
) (prefixes []string, rows uint64, err error) {
	fields, found := len(selection.Texts), make(map[string]bool)
	for len(selection.Texts[fields-1]) == 0 {
		fields--
	}
	// Conditions on the first fields also reach what is held for a group that has no rows.
	for _, prefix := range meter.Prefixes(m.Number, selection.Texts[:fields]) {
		found[string(prefix)] = true
	}
	length := len(meter.PrefixOf(m.Number)) + fields*meter.HashBytes
	if len(found) == 0 {
		pattern := meter.PatternOf(selection.Texts)
		// Holds come first, because a hold that is settled between the two reads becomes a row.
		err := s.Store.ReadHeldKeys(ctx, m.Number, func(row []byte) {
			if pattern.Skip(row) == nil {
				found[string(row[:length])] = true
			}
		})
		if err != nil {
			return nil, 0, err
		}
	}
	_, _, err = s.Store.ReadRows(ctx, m.Meter, selection, func(window int64, group query.Group, _ meter.Row) error {
		found[string(meter.AppendKey(nil, m.Number, group, window)[:length])] = true
		rows++
		return nil
	})
	return slices.Sorted(maps.Keys(found)), rows, err
}
