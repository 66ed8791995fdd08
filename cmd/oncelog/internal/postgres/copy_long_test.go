//go:build long && unix

package postgres

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

// payments returns enough events for COPY, starting at a position.
func payments(first uint64) (events []oncelog.Delivery) {
	for i := range uint64(minCopy) {
		events = append(events, payment(first+i, string(rune('a'+i%8)), 5))
	}
	return events
}

// statements returns how many statements wrote the rows, starting at the position first.
func (s *shop) statements(first string) int {
	s.Helper()
	return len(s.query(`SELECT DISTINCT cmin::text FROM oncelog_events WHERE id >= ` + first))
}

func TestCopy(t *testing.T) {
	t.Parallel()
	runEach(t, map[string]func(*shop){
		"the same rows as INSERT": func(s *shop) {
			events := payments(1)
			events[0].EventID, events[1].EventID, events[2].Source = `\N`, `\.`, "tab\t, line\r\n\\.\n, é and \\"
			events[3].Source, events[3].Payload = "", []byte(`{"text":"\"é\\ \n\t \\N"}`)
			s.write(s.sink(Options{}), events...)
			require.Equal(s, 2, s.statements("1"))
			inserts := s.sink(Options{Table: s.table("inserted")})
			for _, e := range events {
				s.write(inserts, e)
			}
			require.Equal(s, s.query(`SELECT * FROM inserted ORDER BY id`), s.query(`SELECT * FROM oncelog_events ORDER BY id`))
		},
		"events that the table has": func(s *shop) {
			sink := s.sink(Options{})
			s.write(sink, payments(1)...)
			require.Equal(s, minCopy-10, s.write(sink, payments(11)...).Skipped)
			require.Len(s, s.query(`SELECT id FROM oncelog_events`), minCopy+10)
			require.Equal(s, 9, s.write(sink, append([]oncelog.Delivery{payment(500, "z", 5)}, payments(66)...)...).Skipped)
			s.write(sink, payments(130)...)
			s.write(sink, payments(600)...)
			require.Equal(s, 2, s.statements("600"), "new events are copied again")
		},
		"a dropped index": func(s *shop) {
			sink := s.sink(Options{})
			s.write(sink, payments(1)...)
			s.exec(`ALTER TABLE oncelog_events DROP CONSTRAINT oncelog_events_pkey`)
			s.waits(sink, "it needs a unique index", payments(1)...)
			require.Len(s, s.query(`SELECT id FROM oncelog_events`), minCopy)
		},
		"a failed COPY behind a pooler": func(s *shop) {
			sink := s.sink(Options{URL: s.server.Pooler(1).URL("postgres")})
			s.write(sink, payments(11)...)
			require.Equal(s, minCopy-10, s.write(sink, payments(1)...).Skipped)
			require.Len(s, s.query(`SELECT id FROM oncelog_events`), minCopy+10)
		},
		"a bad event": func(s *shop) {
			events := payments(1)
			events[minCopy-1].Payload = []byte(`{"text":"\u0000"}`)
			result, err := s.sink(Options{}).Write(s.Context(), events)
			require.NoError(s, err)
			require.Len(s, result.Refused, 1)
			require.Contains(s, result.Refused, uint64(minCopy))
			require.Len(s, s.query(`SELECT id FROM oncelog_events`), minCopy-1)
		},
		"a column of another type": func(s *shop) {
			require.NoError(s, s.sink(Options{}).Prepare(s.Context()))
			s.exec(`ALTER TABLE oncelog_events ALTER payload TYPE text`)
			s.write(s.sink(Options{}), payments(1)...)
			require.Equal(s, minCopy, s.statements("1"))
		},
	})
}
