package outbox

import (
	"context"
	"encoding/json"
	"strconv"
	"strings"
	"unicode"

	"github.com/jackc/pgx/v5/pgconn"
)

// The outcomes are one statement, so the server takes no lock before it has received all of them. An
// outcome only applies to the version of the row that was read.
const (
	outcomes = `WITH state AS (UPDATE {state} SET position = greatest(position, $2) WHERE log = $1 RETURNING 1),
		stored AS (SELECT * FROM unnest($3::bigint[], $4::xid[], $5::bigint[]) AS o (key, version, position) WHERE EXISTS (TABLE state)),
		failed AS (SELECT * FROM json_to_recordset($6) AS o (key bigint, version xid, reason text) WHERE EXISTS (TABLE state)),`

	finishWaiting = `moved AS (
			DELETE FROM {outbox} AS r USING stored WHERE id = key AND r.xmin = version
			RETURNING id, topic, event_id, "timestamp", source, payload, position),
		sent AS (
			INSERT INTO {sent} (id, topic, event_id, "timestamp", source, payload, position)
			SELECT * FROM moved ORDER BY position, id RETURNING 1),
		marked AS (
			UPDATE {outbox} AS r SET error = reason FROM failed WHERE id = key AND r.xmin = version
			RETURNING id, topic, event_id, error)`

	// A lost row keeps its place among the sent rows. If it fails, it returns to the outbox, with a new id.
	finishLost = `sent AS (
			UPDATE {sent} AS r SET position = stored.position, sent_at = now() FROM stored WHERE sent_id = key AND r.xmin = version
			RETURNING 1),
		moved AS (
			DELETE FROM {sent} AS r USING failed WHERE sent_id = key AND r.xmin = version
			RETURNING topic, event_id, "timestamp", source, payload, reason),
		marked AS (
			INSERT INTO {outbox} (topic, event_id, "timestamp", source, payload, error) TABLE moved
			RETURNING id, topic, event_id, error)`

	summary = `SELECT json_build_object('sent', (SELECT count(*) FROM sent), 'errors', (SELECT count(*) FROM marked),
		'first_errors', (SELECT json_agg(r) FROM (TABLE marked ORDER BY id LIMIT 10) AS r))`
)

// Finished is what [Outbox.Finish] has recorded.
type Finished struct {
	Sent int `json:"sent"`
	// Errors counts the rows that were set aside, and FirstErrors has the first ten.
	Errors      int        `json:"errors"`
	FirstErrors []RowError `json:"first_errors"`
}

// Finish records the outcomes of rows from [Outbox.Read], and ends the transaction. It leaves out the rows that
// someone has changed since, and all rows if the state names another log by now.
func (o *Outbox) Finish(ctx context.Context, s State, rows []Row) (f Finished, err error) {
	type failure struct {
		Key     int64  `json:"key"`
		Version uint32 `json:"version"`
		Reason  string `json:"reason"`
	}
	var keys, versions, positions array
	var greatest uint64
	failures := []failure{}
	for _, r := range rows {
		switch {
		case r.Error != "":
			failures = append(failures, failure{r.key, r.xmin, o.storable(r.Error)})
		case r.Position > 0:
			keys.add(r.key)
			versions.add(int64(r.xmin))
			positions.add(int64(r.Position))
			greatest = max(greatest, r.Position)
		}
	}
	if greatest == 0 && len(failures) == 0 {
		return f, o.End(ctx)
	}
	failed, err := json.Marshal(failures)
	if err != nil {
		return f, o.fail(err)
	}
	finish := finishWaiting
	if s.HasLost {
		finish = finishLost
	}
	var batch pgconn.Batch
	values := parameters(s.Log, greatest, keys, versions, positions, string(failed))
	batch.ExecParams(o.tables.fill(outcomes+finish+summary), values, nil, nil, nil)
	results, err := o.commit(ctx, &batch)
	if err != nil {
		return f, err
	}
	err = json.Unmarshal(results[0].Rows[0][0], &f)
	return f, err
}

// array is an array of numbers for a parameter.
type array []byte

func (a *array) add(n int64) {
	if len(*a) > 0 {
		*a = append(*a, ',')
	}
	*a = strconv.AppendInt(*a, n, 10)
}

// String returns the array in PostgreSQL's text format.
func (a array) String() string { return "{" + string(a) + "}" }

// storable replaces the characters that the database might reject, because the row would then block the outbox.
func (o *Outbox) storable(text string) string {
	isUTF8 := o.conn.ParameterStatus("server_encoding") == "UTF8"
	return strings.Map(func(r rune) rune {
		if r == 0 || r > unicode.MaxASCII && !isUTF8 {
			return '?'
		}
		return r
	}, text)
}
