package outbox

import (
	"context"
	"encoding/json"
	"strconv"
	"strings"
	"unicode"

	"github.com/jackc/pgx/v5/pgconn"
)

// The outcomes are one statement, so the server takes no lock before it has received all of them.
//
// Stored rows have their keys, versions and positions in $3 to $5, and failed rows their keys, versions and
// reasons in $6 to $8. The keys ascend, so width_bucket finds a row's place in the arrays. A join would be
// plainer, but the statistics of a table that is usually empty make the planner compare all pairs of rows.
const (
	lockState = `WITH state AS (UPDATE {state} SET position = greatest(position, $2) WHERE log = $1 RETURNING 1),`

	isStored = `{key} = ANY ($3::bigint[]) AND xmin = ($4::xid[])[width_bucket({key}, $3)] AND EXISTS (TABLE state)`
	position = `($5::bigint[])[width_bucket({key}, $3)]`
	isFailed = `{key} = ANY ($6::bigint[]) AND xmin = ($7::xid[])[width_bucket({key}, $6)] AND EXISTS (TABLE state)`
	reason   = `$8::jsonb ->> (width_bucket({key}, $6) - 1)`

	finishWaiting = `moved AS (
			DELETE FROM {outbox} WHERE ` + isStored + ` RETURNING id, topic, event_id, "timestamp", source, payload, ` + position + ` AS position),
		sent AS (
			INSERT INTO {sent} (id, topic, event_id, "timestamp", source, payload, position)
			SELECT * FROM moved ORDER BY position, id RETURNING 1),
		marked AS (UPDATE {outbox} SET error = ` + reason + ` WHERE ` + isFailed + ` RETURNING id, topic, event_id, error)`

	// A lost row keeps its place among the sent rows. If it fails, it returns to the outbox, with a new id.
	finishLost = `sent AS (UPDATE {sent} SET position = ` + position + `, sent_at = now() WHERE ` + isStored + ` RETURNING 1),
		moved AS (DELETE FROM {sent} WHERE ` + isFailed + ` RETURNING topic, event_id, "timestamp", source, payload, ` + reason + `),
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
	var stored, failed struct{ keys, versions array }
	var positions array
	var greatest uint64
	reasons := []string{}
	for _, r := range rows {
		switch {
		case r.Error != "":
			failed.keys.add(r.key)
			failed.versions.add(int64(r.xmin))
			reasons = append(reasons, o.storable(r.Error))
		case r.Position > 0:
			stored.keys.add(r.key)
			stored.versions.add(int64(r.xmin))
			positions.add(int64(r.Position))
			greatest = max(greatest, r.Position)
		}
	}
	if greatest == 0 && len(reasons) == 0 {
		return f, o.End(ctx)
	}
	reasonsJSON, err := json.Marshal(reasons)
	if err != nil {
		return f, o.fail(err)
	}
	finish := strings.ReplaceAll(finishWaiting, "{key}", "id")
	if s.HasLost {
		finish = strings.ReplaceAll(finishLost, "{key}", "sent_id")
	}
	var batch pgconn.Batch
	values := parameters(s.Log, greatest, stored.keys, stored.versions, positions, failed.keys, failed.versions, string(reasonsJSON))
	batch.ExecParams(o.tables.fill(lockState+finish+summary), values, nil, nil, nil)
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
