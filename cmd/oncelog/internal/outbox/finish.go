package outbox

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/jackc/pgx/v5/pgconn"
)

// The outcomes are one statement, so the server takes no lock before it has received all of them.
//
// Stored rows have their places, ids, versions and positions in $3 to $6, and failed rows their places, ids, versions
// and reasons in $7 to $10. The places ascend, so width_bucket finds a row in the arrays. A join would be plainer, but
// the statistics of a table that is usually empty make the planner compare all pairs of rows. The ids matter if
// VACUUM FULL has moved the rows since they were read.
const (
	lockState = `WITH state AS (UPDATE {state} SET position = greatest(position, $2) WHERE log = $1 RETURNING 1),`

	isStored = `ctid = ANY ($3::tid[]) AND id = ($4::bigint[])[width_bucket(ctid, $3)]
		AND xmin = ($5::xid[])[width_bucket(ctid, $3)] AND EXISTS (TABLE state)`
	position = `($6::bigint[])[width_bucket(ctid, $3)]`
	isFailed = `ctid = ANY ($7::tid[]) AND id = ($8::bigint[])[width_bucket(ctid, $7)]
		AND xmin = ($9::xid[])[width_bucket(ctid, $7)] AND EXISTS (TABLE state)`
	reason = `$10::jsonb ->> (width_bucket(ctid, $7) - 1)`

	finishWaiting = `moved AS (
			DELETE FROM {outbox} WHERE ` + isStored + ` RETURNING id, topic, event_id, "timestamp", source, payload, ` + position + `),
		sent AS (INSERT INTO {sent} (id, topic, event_id, "timestamp", source, payload, position) TABLE moved RETURNING 1),
		marked AS (UPDATE {outbox} SET error = ` + reason + ` WHERE ` + isFailed + ` RETURNING id, topic, event_id, error)`

	// A lost row that fails returns to the outbox, with a new id. Its inserted_at keeps the trigger from changing that id.
	finishLost = `sent AS (UPDATE {sent} SET lost = 0, position = ` + position + `, sent_at = DEFAULT WHERE ` + isStored + ` RETURNING 1),
		moved AS (
			DELETE FROM {sent} WHERE ` + isFailed + `
			RETURNING topic, event_id, "timestamp", source, payload, ` + reason + `, clock_timestamp()),
		marked AS (
			INSERT INTO {outbox} (topic, event_id, "timestamp", source, payload, error, inserted_at) TABLE moved
			RETURNING id, topic, event_id, error)`

	summary = `SELECT json_build_object('sent', (SELECT count(*) FROM sent), 'errors', (SELECT count(*) FROM marked),
		'first_errors', (SELECT json_agg(r) FROM (SELECT ` + rowError + ` FROM marked ORDER BY id LIMIT 10) AS r))`
)

// Finished is what [Outbox.Finish] has recorded.
type Finished struct {
	Sent int `json:"sent"`
	// Errors counts the rows that were set aside, and FirstErrors has the first ten.
	Errors      int        `json:"errors"`
	FirstErrors []RowError `json:"first_errors"`
}

// Finish records the outcomes of rows that [Outbox.Read] has returned for a state, and ends the transaction. It leaves
// out the rows that someone has changed since, and all rows if the state names another log by now.
func (o *Outbox) Finish(ctx context.Context, s State, rows []Row) (f Finished, err error) {
	var stored, failed keys
	var positions array
	var greatest uint64
	reasons := []string{}
	for _, r := range byPlace(rows) {
		switch {
		case r.Error != "":
			failed.add(r)
			reasons = append(reasons, o.storable(r.Error))
		case r.Position > 0:
			stored.add(r)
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
	finish := finishWaiting
	if s.HasLost {
		finish = finishLost
	}
	var batch pgconn.Batch
	values := parameters(s.Log, greatest, stored.places, stored.ids, stored.versions, positions,
		failed.places, failed.ids, failed.versions, string(reasonsJSON))
	batch.ExecParams(o.fill(lockState+finish+summary), values, nil, nil, nil)
	results, err := o.commit(ctx, &batch)
	if err != nil {
		return f, err
	}
	err = json.Unmarshal(results[0].Rows[0][0], &f)
	return f, err
}

func byPlace(rows []Row) []*Row {
	sorted := make([]*Row, len(rows))
	for i := range rows {
		sorted[i] = &rows[i]
	}
	slices.SortFunc(sorted, func(a, b *Row) int { return cmp.Compare(a.place, b.place) })
	return sorted
}

// keys identify the versions of rows.
type keys struct{ places, ids, versions array }

func (k *keys) add(r *Row) {
	k.places = fmt.Appendf(k.places, `,"(%d,%d)"`, r.place>>16, uint16(r.place))
	k.ids.add(r.ID)
	k.versions.add(int64(r.xmin))
}

// array is an array for a parameter. Each element has a comma before it.
type array []byte

func (a *array) add(n int64) { *a = strconv.AppendInt(append(*a, ','), n, 10) }

// String returns the array in PostgreSQL's text format.
func (a array) String() string { return "{" + strings.TrimPrefix(string(a), ",") + "}" }

// storable replaces the characters that the database might reject, because the row would then block the outbox.
func (o *Outbox) storable(text string) string {
	return strings.Map(func(r rune) rune {
		if r == 0 || r > unicode.MaxASCII && !o.isUTF8 {
			return '?'
		}
		return r
	}, text)
}
