package outbox

import (
	"context"
	"encoding/binary"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/oncelog/oncelog"
)

// Row is a row that waits to be sent or resent.
type Row struct {
	// Event has no payload if that is certainly too large.
	Event oncelog.Event
	// ID is the id that the row has, or had, in the outbox.
	ID int64
	// PayloadBytes is the size of the payload as PostgreSQL prints it.
	PayloadBytes int

	// Position or Error is the row's outcome. If neither is set, the row keeps waiting.
	Position uint64
	Error    string

	// key is the row's primary key in its table. xmin changes if someone updates the row.
	key  int64
	xmin uint32
}

// largestPayload is the longest text that may still fit without its white space. PostgreSQL prints at most
// one space for every two other bytes, as in [1, 1, 1].
const largestPayload = oncelog.MaxPayloadBytes * 3 / 2

// The queues select the first $1 rows that wait.
const (
	columns     = `xmin, id, topic, event_id, "timestamp", source, payload, payload_bytes`
	waitingRows = `SELECT id AS key, ` + columns + ` FROM {outbox} WHERE error IS NULL ORDER BY id LIMIT $1`
	lostRows    = `SELECT sent_id AS key, ` + columns + ` FROM {sent} WHERE position IS NULL ORDER BY position, sent_id LIMIT $1`
)

// Read returns the first rows that wait, in order. If the state has lost rows, it only returns those.
// It returns at most count rows, and stops once they have about bytes in total.
func (o *Outbox) Read(ctx context.Context, s State, count, bytes int) ([]Row, error) {
	queue := waitingRows
	if s.HasLost {
		queue = lostRows
	}
	sql := `SELECT key::bigint, xmin, id::bigint, topic::text, event_id::text, coalesce("timestamp", 'infinity')::timestamptz, source::text,
			coalesce(payload_bytes, 0)::bigint, CASE WHEN fetched > 0 THEN payload::text END
		FROM (
			SELECT *, sum(octet_length(topic) + octet_length(event_id) + octet_length(source) + fetched)
				OVER (ORDER BY key ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING) AS earlier
			FROM (` + queue + `) AS queue, LATERAL (SELECT CASE WHEN payload_bytes <= $3 THEN payload_bytes ELSE 0 END AS fetched) AS size
		) AS sized WHERE coalesce(earlier, 0) < $2 ORDER BY key`
	// Unlike text, the binary format of a timestamp doesn't depend on the role's settings. The casts
	// keep that format if someone has changed a column.
	result := o.conn.ExecParams(ctx, o.tables.fill(sql), parameters(count, bytes, largestPayload),
		nil, nil, []int16{pgx.BinaryFormatCode})
	var rows []Row
	for result.NextRow() {
		rows = append(rows, decodeRow(result.Values()))
	}
	if _, err := result.Close(); err != nil {
		return nil, o.failToRelay(err)
	}
	return rows, nil
}

func decodeRow(values [][]byte) Row {
	number := func(value []byte) int64 { return int64(binary.BigEndian.Uint64(value)) }
	// PostgreSQL counts microseconds from the year 2000. Its infinities become years that no event may have.
	const year2000, million = 946_684_800, 1_000_000
	micros := number(values[5])
	return Row{
		key: number(values[0]), xmin: binary.BigEndian.Uint32(values[1]), ID: number(values[2]), PayloadBytes: int(number(values[7])),
		Event: oncelog.Event{
			Topic: string(values[3]), EventID: string(values[4]), Source: string(values[6]), Payload: slices.Clone(values[8]),
			Timestamp: time.Unix(year2000+micros/million, micros%million*1000).UTC(),
		},
	}
}
