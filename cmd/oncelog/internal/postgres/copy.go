package postgres

import (
	"bytes"
	"context"
	"fmt"
	"strings"

	"github.com/oncelog/oncelog"
)

// COPY adds rows to a table of events faster than one INSERT for each. But it fails if the table has
// any of the rows, so the sink only tries it, and falls back on upsertEvent.

// minCopy is the least number of events for COPY. It saves little for fewer, and the search for a bad
// event ends with the same statement that a retry of that event uses.
const minCopy = 64

// checkCopy finds out whether COPY has the same effect on the table of events as upsertEvent. COPY
// wouldn't convert values to other types in the same way, and would run statement triggers once for
// all events. It also ignores rules, and refuses row security.
func (s *Sink) checkCopy(ctx context.Context) error {
	typed := make([]string, len(columns))
	for i, c := range columns {
		typed[i] = fmt.Sprint(c.name, " ", c.oid)
	}
	plain, err := FirstRow(ctx, s.conn, `SELECT oid FROM pg_class c
		WHERE oid = $1::regclass AND relkind = 'r' AND NOT (relhastriggers OR relhasrules OR relrowsecurity)
		AND string_to_array($2, ',') <@ ARRAY(SELECT attname || ' ' || atttypid
			FROM pg_attribute WHERE attrelid = c.oid AND attidentity = '')`,
		s.table.Sanitize(), strings.Join(typed, ","))
	s.canCopy = plain != nil
	return err
}

// applyWithCopy is [writing.apply] for a table of events that probably has none of them.
func (w *writing) applyWithCopy(ctx context.Context, events []oncelog.Delivery) (fresh []oncelog.Delivery, err error) {
	// COPY would store duplicates if someone has dropped the unique index. The first event's upsert
	// fails in that case, and its lock keeps the index until the commit.
	if fresh, err = w.apply(ctx, events[:1]); err != nil {
		return nil, err
	}
	if len(fresh) == 0 { // The events are redelivered.
		return w.apply(ctx, events[1:])
	}
	return events, w.copy(ctx, events[1:])
}

// copyEscapes escapes a value for the text format of COPY.
var copyEscapes = strings.NewReplacer(`\`, `\\`, "\t", `\t`, "\n", `\n`, "\r", `\r`)

// copy adds a row for each event to the table of events.
func (s *Sink) copy(ctx context.Context, events []oncelog.Delivery) error {
	var rows bytes.Buffer
	for i := range events {
		for _, c := range columns {
			_, _ = copyEscapes.WriteString(&rows, c.text(&events[i])) // A buffer can't fail.
			rows.WriteByte('\t')
		}
		rows.Bytes()[rows.Len()-1] = '\n'
	}
	names := `"` + strings.Join(namesOf(columns), `", "`) + `"`
	_, err := s.conn.CopyFrom(ctx, &rows, fmt.Sprintf("COPY %s (%s) FROM STDIN", s.table.Sanitize(), names))
	return err
}
