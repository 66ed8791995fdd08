package outbox

import (
	"context"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
)

// change collects the statements that end a transaction. The first one locks the state, so the later ones
// see everything that other relays have sent.
type change struct {
	outbox *Outbox
	log    string
	batch  pgconn.Batch
}

// sameLog is the condition that each statement of a change needs.
const sameLog = `(SELECT log = $1 FROM {state})`

func (o *Outbox) newChange(s State) *change {
	c := &change{outbox: o, log: s.Log}
	c.add(`SELECT log = $1, expired_position FROM {state} FOR UPDATE`)
	return c
}

// add adds a statement, whose values begin with $2.
func (c *change) add(sql string, values ...any) {
	c.batch.ExecParams(c.outbox.fill(sql), append(parameters(c.log), parameters(values...)...), nil, nil, nil)
}

// commit returns the results of all statements, or nil if the state names another log by now.
func (c *change) commit(ctx context.Context) ([]*pgconn.Result, error) {
	results, err := c.outbox.commit(ctx, &c.batch)
	if err != nil {
		return nil, err
	}
	if state := results[0].Rows; len(state) == 0 || string(state[0][0]) != "t" {
		return nil, nil
	}
	return results, nil
}

// stepRows is how many sent rows one transaction marks as lost or deletes.
const stepRows = 10_000

// Adoption is the result of one step of [Outbox.Adopt].
type Adoption struct {
	// IsDone reports whether this step has made the state name the new log.
	IsDone bool
	// ExpiredThrough is only set if IsDone is. It's the last position after the shared ones whose row has expired, or 0.
	ExpiredThrough uint64
}

// Adopt takes one step to another log, which has the same events up to the position shared, and ends the
// transaction. It marks the later rows as lost. The state only names the new log once all of them are marked.
// Marking a row by mistake does no harm, because the log drops its duplicate.
func (o *Outbox) Adopt(ctx context.Context, s State, log string, shared uint64) (Adoption, error) {
	c := o.newChange(s)
	// Rows are resent by lost and position. Each step marks the greatest positions, and puts them before all rows that
	// are already lost. So the order also survives a second restore during the resend.
	c.add(`UPDATE {sent} SET lost = coalesce(`+firstLost+`, 0) - 1, sent_at = DEFAULT WHERE lost = 0 AND position >= (
			SELECT min(position) FROM (SELECT position FROM {sent} WHERE lost = 0 AND position > $2 ORDER BY position DESC LIMIT $3) AS step
		) AND `+sameLog, shared, stepRows)
	c.add(`UPDATE {state} SET log = $3, position = least(position, $2), expired_position = least(expired_position, $2)
		WHERE log = $1 AND (SELECT max(position) FROM {sent} WHERE lost = 0 AND position > $2) IS NULL`, shared, log)
	results, err := c.commit(ctx)
	if results == nil {
		return Adoption{}, err
	}
	a := Adoption{IsDone: results[2].CommandTag.RowsAffected() > 0}
	if expired, _ := strconv.ParseUint(string(results[0].Rows[0][1]), 10, 64); a.IsDone && expired > shared {
		a.ExpiredThrough = expired
	}
	return a, nil
}

// Expire deletes some of the rows that were sent longer than keep ago, and ends the transaction. The log must
// have passed a check of the state. Expire reports whether more rows may be due.
func (o *Outbox) Expire(ctx context.Context, s State, keep time.Duration) (more bool, err error) {
	// The bytes are limited too, because deleting a large payload takes as long as deleting many small rows.
	const stepBytes = 64 << 20
	// Rows that another relay has sent since the check have a greater position. The additions keep the planner from
	// using an index for this condition. The DELETE repeats it, because partitions would share their places.
	const isDue = `lost + 0 = 0 AND position + 0 <= $2 AND sent_at + interval '0' < now() - $3::bigint * interval '1 microsecond'`
	c := o.newChange(s)
	// A user's transaction may have locked some rows, for example to erase a customer.
	c.add(`WITH due AS (
			SELECT ctid AS place, pg_column_size(payload) AS size FROM {sent}
			WHERE sent_at < now() - $3::bigint * interval '1 microsecond' AND `+isDue+` AND `+sameLog+`
			ORDER BY sent_at LIMIT $4 FOR UPDATE SKIP LOCKED),
		step AS (SELECT place FROM (SELECT place, sum(size) OVER (ROWS UNBOUNDED PRECEDING) - size AS earlier FROM due) AS sized WHERE earlier < $5),
		deleted AS (DELETE FROM {sent} WHERE ctid = ANY (ARRAY (TABLE step)) AND `+isDue+` RETURNING position, pg_column_size(payload) AS size)
		UPDATE {state} SET expired_position = greatest(expired_position, (SELECT max(position) FROM deleted))
		RETURNING (SELECT count(*) >= $4 OR sum(size) >= $5 FROM deleted)`, s.Position, keep.Microseconds(), stepRows, stepBytes)
	results, err := c.commit(ctx)
	return results != nil && string(results[1].Rows[0][0]) == "t", err
}
