package outbox

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"time"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/postgres"
)

// State is what the relays know about the log and the database.
type State struct {
	// Log is the id of the log that the positions belong to, or "" before the first check.
	Log string `json:"log"`
	// Position is the greatest position of a sent row.
	Position uint64 `json:"position"`
	// HasLost reports whether sent rows wait to be resent.
	HasLost bool `json:"has_lost"`
	// HasExpired reports whether sent rows are due to be deleted. Only [Outbox.Inspect] sets it.
	HasExpired bool `json:"has_expired"`
	// HasLock reports whether this transaction has the advisory lock, which keeps other relays from repeating its work.
	HasLock bool `json:"has_lock"`

	// IsOtherServer reports whether the database has been restarted, moved or copied since [Outbox.Remember].
	IsOtherServer bool `json:"is_other_server"`
	// KnowsServer and KnowsAddress report whether the state has this connection's server and address.
	KnowsServer  bool `json:"knows_server"`
	KnowsAddress bool `json:"knows_address"`
}

// ErrIncomplete means that the tables may still be filling up. pg_restore adds the keys and the trigger after the rows.
var ErrIncomplete = errors.New(`the outbox lacks its trigger order_at_commit or a primary key, as during pg_restore; ` +
	`if no restore is running, add them as "oncelog relay schema" shows`)

const begin = `BEGIN ISOLATION LEVEL READ COMMITTED;
	SELECT set_config(name, value, true) FROM (VALUES ` +
	// The server ends the transaction of a frozen relay, unless it's waiting to send or receive a part of a message.
	`('idle_in_transaction_session_timeout', '15s'), ('statement_timeout', '12s'),
	('tcp_keepalives_idle', '10'), ('tcp_keepalives_interval', '5'), ('tcp_keepalives_count', '3'),` +
	// The relay gives way before deadlock_timeout, which could abort the user's migration instead.
	`('lock_timeout', '500ms'),` +
	// A lost commit only causes duplicates, so it needn't wait for a disk or a replica.
	`('synchronous_commit', 'off'),` +
	// With this, a policy causes an error, instead of hiding rows.
	`('row_security', 'off'),` +
	// The statistics of a table that is usually empty would make the planner scan a whole backlog for each batch.
	`('enable_seqscan', 'off'), ('enable_bitmapscan', 'off'), ('enable_sort', 'off'), ('jit', 'off')) AS settings (name, value);`

const (
	// thisServer differs in each copy of a database, and changes at each restart.
	thisServer = `(SELECT to_char(pg_postmaster_start_time() AT TIME ZONE 'UTC', 'YYYY-MM-DD HH24:MI:SS.US') || ' ' || oid::text
		FROM pg_database WHERE datname = current_database())`
	isComplete = `(SELECT count(DISTINCT conrelid) = 3 FROM pg_constraint
		WHERE conrelid IN ({'outbox'}::regclass, {'sent'}::regclass, {'state'}::regclass)
		AND CASE WHEN conrelid = {'outbox'}::regclass THEN conname = 'order_at_commit' ELSE contype = 'p' END)`
	// firstLost is NULL if no row is lost.
	firstLost = `(SELECT min(lost) FROM {sent} WHERE lost < 0)`
)

// Begin begins a transaction. If the tables don't exist, the error is a [*MissingError].
func (o *Outbox) Begin(ctx context.Context) (State, error) { return o.begin(ctx, "false") }

// Inspect returns the state from a transaction of its own, and looks for rows that were sent longer than keep ago.
func (o *Outbox) Inspect(ctx context.Context, keep time.Duration) (State, error) {
	s, err := o.begin(ctx, fmt.Sprintf(`(SELECT min(sent_at) FROM {sent}) < now() - interval '%f s'`, keep.Seconds()))
	if err != nil {
		return s, err
	}
	return s, o.End(ctx)
}

// begin begins a transaction. hasExpired is the SQL for [State.HasExpired].
func (o *Outbox) begin(ctx context.Context, hasExpired string) (s State, err error) {
	if err := o.connect(ctx); err != nil {
		return s, err
	}
	sql := o.fill(begin + `SELECT current_setting('transaction_read_only'), current_setting('default_transaction_isolation'), version,
		json_build_object('log', log, 'position', position, 'has_lost', ` + firstLost + ` IS NOT NULL, 'has_expired', ` + hasExpired + `,
			'has_lock', pg_try_advisory_xact_lock(` + o.lockKeys() + `), 'is_other_server', server <> ` + thisServer + `,
			'knows_server', server = ` + thisServer + `, 'knows_address', {'address'} = ANY (addresses))
		FROM (SELECT) AS one LEFT JOIN {state} ON true WHERE ` + isComplete)
	results, err := o.conn.Exec(ctx, sql).ReadAll()
	if err != nil {
		return s, o.failToRelay(err)
	}
	rows := results[len(results)-1].Rows
	if len(rows) == 0 {
		return s, o.fail(ErrIncomplete)
	}
	readOnly, isolation, found, state := string(rows[0][0]), string(rows[0][1]), string(rows[0][2]), rows[0][3]
	if readOnly == "on" {
		return s, o.fail(postgres.ErrReadOnly)
	}
	if found == "" {
		if err := o.createState(ctx); err != nil {
			return s, err
		}
		return o.begin(ctx, hasExpired)
	}
	if err := checkVersion(found); err != nil {
		return s, o.fail(err)
	}
	o.isSerializable = isolation == "serializable"
	if err := json.Unmarshal(state, &s); err != nil {
		return s, o.fail(err)
	}
	return s, nil
}

// lockKeys returns the two keys of the advisory lock, with a comma between them.
func (o *Outbox) lockKeys() string {
	const class = 0x6f6e6365 // "once"
	return fmt.Sprintf("%d, %d", class, crc32.ChecksumIEEE([]byte(o.Name()))>>1)
}

// createState inserts the state's row, and ends the transaction. The schema leaves that to the relay, because a dump
// of the schema would lack the row.
func (o *Outbox) createState(ctx context.Context) error {
	sql := o.fill(`INSERT INTO {state} DEFAULT VALUES ON CONFLICT DO NOTHING; COMMIT`)
	if err := o.conn.Exec(ctx, sql).Close(); err != nil {
		return o.failToRelay(err)
	}
	return nil
}

func checkVersion(found string) error {
	if found == version {
		return nil
	}
	return fmt.Errorf("the outbox's tables have version %s, but this oncelog only knows version %s; upgrade it", found, version)
}

// Remember records the server and the address, and ends the transaction. The log must have passed a check of the state.
func (o *Outbox) Remember(ctx context.Context, s State) error {
	c := o.newChange(s)
	// If a crash lost this commit, the restarted server would look like a copy.
	c.add(`UPDATE {state} SET server = ` + thisServer + `, addresses = array_append(array_remove(addresses, {'address'}), {'address'})
		WHERE log = $1 RETURNING set_config('synchronous_commit', 'local', true)`)
	_, err := c.commit(ctx)
	return err
}

// CopyError means that the database may be a copy of the one whose rows the relays have sent.
type CopyError struct{ tables tables }

// CopyError returns the error for this outbox.
func (o *Outbox) CopyError() error { return &CopyError{o.tables} }

// Error names both remedies.
func (e *CopyError) Error() string {
	state := postgres.TableText(e.tables.state)
	return fmt.Sprintf("this database may be a copy, because its rows were last sent from another server, "+
		"or before a restart, and the address or the log is new too. First check --targets. "+
		"If it's a copy, as for staging, delete the original's events:\n  TRUNCATE %s, %s, %s;\n"+
		"If it's the original, as after a move or a restore of the cluster, run:\n  UPDATE %s SET server = NULL;",
		postgres.TableText(e.tables.outbox), postgres.TableText(e.tables.sent), state, state)
}
