package main

import (
	"bytes"
	"context"
	"fmt"
	"strconv"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// maxRowBytes limits the payload of a row that is fetched. The text of a JSONB value has a space
// after each comma and colon, so it can be longer than [oncelog.MaxPayloadBytes] even if the
// payload isn't.
const maxRowBytes = 4 * oncelog.MaxPayloadBytes

// begin starts a transaction that can't write, and sees the table as it is now. One query runs for
// as long as the copying takes, so the role's timeout must not apply. The program uses no named
// statements or settings of the session, which a pooler would pass on to other clients.
func begin(ctx context.Context, conn *pgconn.PgConn) error {
	return conn.Exec(ctx, "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; SET LOCAL statement_timeout = 0").Close()
}

// countRows returns the name of the database, and how many rows have an id greater than after.
func countRows(
	ctx context.Context, conn *pgconn.PgConn, table string, after int64,
) (database string, rows int64, err error) {
	count := "SELECT current_database(), count(*) FROM " + table + " WHERE id > $1::bigint"
	result := conn.ExecParams(ctx, count, numbers(after), nil, nil, nil).Read()
	if result.Err != nil {
		return "", 0, result.Err
	}
	rows, err = strconv.ParseInt(string(result.Rows[0][1]), 10, 64)
	return string(result.Rows[0][0]), rows, err
}

// numbers returns the parameters of a query.
func numbers(values ...int64) (texts [][]byte) {
	for _, n := range values {
		texts = append(texts, strconv.AppendInt(nil, n, 10))
	}
	return texts
}

// eachRow calls f for each row with an id greater than after, sorted by id. It holds one row at a
// time: PostgreSQL waits while f works. text is the row as a client of the API would publish it, or
// nil if it is too long. PostgreSQL creates the text. A timestamp without a time zone gets no
// offset, which the API interprets as UTC.
func eachRow(
	ctx context.Context, conn *pgconn.PgConn, table string, after int64, f func(id int64, text []byte) error,
) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	rows := conn.ExecParams(ctx, `SELECT id, CASE WHEN octet_length(payload::text) > $2 THEN NULL ELSE
		json_build_object('topic', topic, 'event_id', event_id, 'timestamp', "timestamp",
			'source', source, 'payload', payload)::text END
		FROM `+table+` WHERE id > $1::bigint ORDER BY id`, numbers(after, maxRowBytes), nil, nil, nil)
	for rows.NextRow() {
		id, err := strconv.ParseInt(string(rows.Values()[0]), 10, 64)
		if err == nil {
			err = f(id, bytes.Clone(rows.Values()[1])) // The next row reuses the memory.
		}
		if err != nil {
			cancel() // Without this, pgx would first read the rest of the table.
			_, _ = rows.Close()
			return err
		}
	}
	_, err := rows.Close()
	return err
}

// decodeRow decodes a row as the API decodes an event, so that both reject the same ones.
func decodeRow(d *wire.Decoder, text []byte) (oncelog.Event, error) {
	if text == nil {
		return oncelog.Event{}, fmt.Errorf("the payload: %w", oncelog.ErrTooLarge)
	}
	return d.Event(text)
}
