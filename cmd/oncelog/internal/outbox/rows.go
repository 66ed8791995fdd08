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
	// Event has no payload if that is certainly too large. Its other texts are cut off after 256 characters.
	Event oncelog.Event
	// ID is the id that the row has, or had, in the outbox.
	ID int64
	// PayloadBytes is the size of the payload with its white space.
	PayloadBytes int
	// IsUnreadable reports whether one of the row's texts has no equivalent in UTF-8.
	IsUnreadable bool

	// Position or Error is the row's outcome. If neither is set, the row keeps waiting.
	Position uint64
	Error    string

	// place is the row's ctid. xmin changes if someone updates the row.
	place place
	xmin  uint32
}

// HasOutcome reports whether the row is stored or has an error.
func (r *Row) HasOutcome() bool { return r.Position > 0 || r.Error != "" }

// place is a page's number, followed by 16 bits for the row's number in that page.
type place uint64

// largestPayload is the longest text that the relay fetches, as in a request. It may still fit without its white space.
const largestPayload = oncelog.MaxBodyBytes

const (
	firstWaiting = `(SELECT min(id) FROM {outbox} WHERE error IS NULL)`

	// A read has two scans. Both start at the first waiting row, so only one lookup passes the deleted rows before it.
	// The ids in $4 ascend, so width_bucket finds an id's place among them.
	waitingRows = ` FROM {outbox} WHERE error IS NULL AND id >= (TABLE first)
		AND id IS DISTINCT FROM ($4::bigint[])[width_bucket(id, $4)] ORDER BY id`
	// A statement must use each of its parameters.
	lostRows = ` FROM {sent} WHERE lost < 0 AND $4::bigint[] IS NOT NULL ORDER BY lost, position`

	// keyTexts selects the event's key. A longer text is invalid anyway.
	keyTexts = `{checked}(left(coalesce(topic::text, ''), 256)) AS topic, {checked}(left(coalesce(event_id::text, ''), 256)) AS event_id`
)

// Read returns the first rows that wait, in order, except for the given ones from the previous Read. If the state has
// lost rows, it only returns those. It returns at most count rows, with about bytes in total unless there is only one.
func (o *Outbox) Read(ctx context.Context, s State, count, bytes int, except []Row) ([]Row, error) {
	queue := waitingRows
	if s.HasLost {
		queue = lostRows
	}
	var skipped array
	for i := range except {
		skipped.add(except[i].ID)
	}
	// The first scan stops at the row that exceeds the bytes, because each size decompresses a payload. An event's
	// timestamp and the names of its fields take about 90 bytes.
	fitting := `SELECT greatest(number - 1, 1) FROM (
			SELECT row_number() OVER earlier AS number, sum(size) OVER earlier AS total
			FROM (SELECT 90 + octet_length(topic::text) + octet_length(event_id::text) + octet_length(source::text)
				+ octet_length(payload::text) AS size` + queue + ` LIMIT $1) AS sizes
			WINDOW earlier AS (ROWS UNBOUNDED PRECEDING)
		) AS totals WHERE total > $2 LIMIT 1`
	sql := `WITH first AS MATERIALIZED ` + firstWaiting + `
		SELECT place, version, id::bigint, ` + keyTexts + `, {checked}(left(coalesce(source::text, ''), 256)),
			coalesce("timestamp", 'infinity')::timestamptz, coalesce(octet_length(payload), 0)::bigint,
			CASE WHEN octet_length(payload) <= $3 THEN {checked}(payload) ELSE '' END
		FROM (SELECT ctid AS place, xmin AS version, id, topic, event_id, source, "timestamp", payload::text` + queue + `
			LIMIT coalesce((` + fitting + `), $1)) AS queue`
	// Unlike text, the binary format of a timestamp doesn't depend on the role's settings. The casts
	// keep that format if someone has changed a column.
	result := o.conn.ExecParams(ctx, o.fill(sql), parameters(count, bytes, largestPayload, skipped),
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
	micros := number(values[6])
	return Row{
		place: place(binary.BigEndian.Uint32(values[0]))<<16 | place(binary.BigEndian.Uint16(values[0][4:])),
		xmin:  binary.BigEndian.Uint32(values[1]),
		ID:    number(values[2]),
		Event: oncelog.Event{
			Topic: string(values[3]), EventID: string(values[4]), Source: string(values[5]), Payload: slices.Clone(values[8]),
			Timestamp: time.Unix(year2000+micros/million, micros%million*1000).UTC(),
		},
		PayloadBytes: int(number(values[7])),
		IsUnreadable: slices.ContainsFunc(values, func(value []byte) bool { return value == nil }),
	}
}

// IsEmpty reports whether no row waits in the outbox. After an error, it returns false, and leaves the error to the next
// transaction. It needs an earlier one, but runs outside of it. It only locks the outbox, so it can't deadlock with a migration.
func (o *Outbox) IsEmpty(ctx context.Context) bool {
	// A policy would hide the rows from this statement.
	sql := `SELECT WHERE ` + firstWaiting + ` IS NOT NULL OR row_security_active({'outbox'})`
	if o.isSerializable {
		// A serializable read could make the user's transactions fail.
		sql = `SET TRANSACTION ISOLATION LEVEL READ COMMITTED;` + sql
	}
	results, err := o.conn.Exec(ctx, o.fill(sql)).ReadAll()
	if err != nil {
		o.Close()
		return false
	}
	return len(results[len(results)-1].Rows) == 0
}
