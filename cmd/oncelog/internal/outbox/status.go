package outbox

import (
	"cmp"
	"context"
	"encoding/json"
)

// Status describes the rows that aren't in the log. It has the JSON format of "oncelog relay status".
type Status struct {
	// Waiting counts the rows without an error. It includes Resending, the sent rows that a restore has lost.
	Waiting   int64 `json:"waiting"`
	Resending int64 `json:"resending"`
	// OldestSeconds is how long the oldest of these rows has waited, or 0.
	OldestSeconds float64 `json:"oldest_seconds"`
	// Errors counts the rows that are set aside, and FirstErrors has the first ten.
	Errors      int64      `json:"errors"`
	FirstErrors []RowError `json:"first_errors"`
	// NeedsUpgrade is set if the outbox has the trigger of 0.14.0, which [Upgrade] replaces.
	NeedsUpgrade bool `json:"needs_upgrade,omitempty"`
}

// RowError is a row that is set aside.
type RowError struct {
	ID      int64  `json:"id"`
	Topic   string `json:"topic"`
	EventID string `json:"event_id"`
	Error   string `json:"error"`
}

// rowError selects a [RowError]. A text without an equivalent in UTF-8 is empty.
const rowError = `id, ` + keyTexts + `, {checked}(error) AS error`

// Status returns the status in a transaction of its own. It only needs the privilege SELECT, and works on a replica.
func (o *Outbox) Status(ctx context.Context) (s Status, err error) {
	if err := o.connect(ctx); err != nil {
		return s, err
	}
	results, err := o.conn.Exec(ctx, o.fill(`BEGIN ISOLATION LEVEL READ COMMITTED; SET LOCAL row_security = off;
		SELECT (SELECT version FROM {state}), json_build_object(
			'waiting', waiting.count + lost.count, 'resending', lost.count, 'errors', waiting.errors,
			'oldest_seconds', greatest(round(extract(epoch FROM clock_timestamp() - least(waiting.since, lost.since))::numeric, 3), 0),
			'needs_upgrade', (SELECT array_agg(tgname::text) = '{order_at_commit}' FROM pg_trigger
				WHERE tgrelid = {'outbox'}::regclass AND tgname IN ('order_at_commit', 'order_after_checks')),
			'first_errors', (SELECT coalesce(json_agg(r), '[]') FROM (
				SELECT `+rowError+` FROM {outbox} WHERE error IS NOT NULL AND waiting.errors > 0 ORDER BY id LIMIT 10) AS r))
		FROM (SELECT count(*) - count(error) AS count, count(error) AS errors, min(inserted_at) FILTER (WHERE error IS NULL) AS since FROM {outbox}) AS waiting,
			(SELECT count(*), min(sent_at) AS since FROM {sent} WHERE lost < 0) AS lost;
		COMMIT`)).ReadAll()
	if err != nil {
		return s, o.fail(err)
	}
	row := results[len(results)-2].Rows[0]
	// The state has no row until a relay has run.
	if err := checkVersion(cmp.Or(string(row[0]), version)); err != nil {
		return s, err
	}
	err = json.Unmarshal(row[1], &s)
	return s, err
}
