package outbox

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"strconv"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/postgres"
)

// Outbox is a connection to the tables. Only one goroutine may use it at a time.
//
// A transaction starts with [Outbox.Begin], and may read. It ends with one change, or with [Outbox.End].
// After an error, the next transaction opens a new connection, which may reach another server.
type Outbox struct {
	address postgres.Address
	table   postgres.Table

	// conn is nil unless tables and role are known.
	conn   *pgconn.PgConn
	tables tables
	role   string
}

// New returns an outbox that isn't connected yet.
func New(address postgres.Address, table postgres.Table) *Outbox {
	return &Outbox{address: address, table: table}
}

// Name returns the outbox's name with its schema. It's only known once a transaction has begun.
func (o *Outbox) Name() string { return postgres.TableText(o.tables.outbox) }

// Close closes the connection.
func (o *Outbox) Close() {
	if o.conn != nil {
		postgres.Close(o.conn)
	}
	o.conn = nil
}

func (o *Outbox) connect(ctx context.Context) (err error) {
	if o.conn != nil {
		return nil
	}
	conn, err := o.address.Connect(ctx, nil)
	if err != nil {
		return err
	}
	o.conn = conn
	if o.tables, err = findTables(ctx, conn, o.table); err != nil {
		return o.fail(err)
	}
	role, err := postgres.FirstRow(ctx, conn, "SELECT current_user")
	if err != nil {
		return o.fail(err)
	}
	o.role = role[0]
	return nil
}

// fail closes the connection, which ends its transaction, and returns err with a message for people.
func (o *Outbox) fail(err error) error {
	o.Close()
	return postgres.Explain("", err)
}

// State is what the relays know about the log.
type State struct {
	// Log is the id of the log that the positions belong to, or "" before the first check.
	Log string
	// Position is the greatest position of a sent row.
	Position uint64
	// HasLost reports whether sent rows wait to be resent.
	HasLost bool
	// HasLock reports whether this transaction has the advisory lock, which keeps other relays from repeating its work.
	HasLock bool
}

const begin = `BEGIN ISOLATION LEVEL READ COMMITTED;` +
	// The server ends the transaction of a frozen relay, unless it's waiting to send or receive a part of a message.
	`SET LOCAL idle_in_transaction_session_timeout = '15s'; SET LOCAL statement_timeout = '12s';
	SET LOCAL tcp_keepalives_idle = 10; SET LOCAL tcp_keepalives_interval = 5; SET LOCAL tcp_keepalives_count = 3;` +
	// The relay gives way before deadlock_timeout, which could abort the user's migration instead.
	`SET LOCAL lock_timeout = '500ms';` +
	// A lost commit only causes duplicates, so it needn't wait for a disk or a replica.
	`SET LOCAL synchronous_commit = off;` +
	// With this, a policy causes an error, instead of hiding rows.
	`SET LOCAL row_security = off;` +
	// The statistics of a table that is usually empty would make the planner scan a whole backlog for each batch.
	`SET LOCAL enable_seqscan = off; SET LOCAL enable_bitmapscan = off; SET LOCAL enable_sort = off; SET LOCAL jit = off;` + readAnyBytes

// readAnyBytes is for a database without an encoding, which can contain invalid UTF-8. If the server checked
// that, one row would fail each batch.
const readAnyBytes = `SELECT set_config('client_encoding', 'SQL_ASCII', true) WHERE current_setting('server_encoding') = 'SQL_ASCII';`

// Begin begins a transaction. If the tables don't exist, the error is a [*MissingError].
func (o *Outbox) Begin(ctx context.Context) (State, error) {
	if err := o.connect(ctx); err != nil {
		return State{}, err
	}
	lock := "pg_try_advisory_xact_lock(" + o.lockKeys() + ")"
	results, err := o.conn.Exec(ctx, o.tables.fill(begin+`SELECT current_setting('transaction_read_only');
		SELECT version, log, position, EXISTS (SELECT FROM {sent} WHERE position IS NULL), `+lock+` FROM {state}`)).ReadAll()
	if err != nil {
		return State{}, o.failToRelay(err)
	}
	readOnly, states := results[len(results)-2].Rows[0][0], results[len(results)-1].Rows
	if string(readOnly) == "on" {
		return State{}, o.fail(postgres.ErrReadOnly)
	}
	if len(states) == 0 {
		return o.createState(ctx)
	}
	row := states[0]
	if err := checkVersion(string(row[0])); err != nil {
		return State{}, o.fail(err)
	}
	position, _ := strconv.ParseUint(string(row[2]), 10, 64) // With 0, all sent rows count as lost.
	return State{Log: string(row[1]), Position: position, HasLost: row[3][0] == 't', HasLock: row[4][0] == 't'}, nil
}

// lockKeys returns the two keys of the advisory lock, with a comma between them.
func (o *Outbox) lockKeys() string {
	const class = 0x6f6e6365 // "once"
	return fmt.Sprintf("%d, %d", class, crc32.ChecksumIEEE([]byte(o.Name()))>>1)
}

// createState inserts the state's row, and begins another transaction. The schema leaves that to the
// relay, because a dump of the schema would lack the row.
func (o *Outbox) createState(ctx context.Context) (State, error) {
	sql := o.tables.fill(`INSERT INTO {state} DEFAULT VALUES ON CONFLICT DO NOTHING; COMMIT`)
	if err := o.conn.Exec(ctx, sql).Close(); err != nil {
		return State{}, o.failToRelay(err)
	}
	return o.Begin(ctx)
}

func checkVersion(found string) error {
	if found == version {
		return nil
	}
	return fmt.Errorf("the outbox's tables have version %s, but this oncelog only knows version %s; upgrade it", found, version)
}

// failToRelay is [Outbox.fail] with the remedy for a missing privilege.
func (o *Outbox) failToRelay(err error) error {
	err = o.fail(err)
	refused, _ := errors.AsType[*pgconn.PgError](err)
	switch {
	case !postgres.IsForbidden(err):
		return err
	case refused.Routine == "check_enable_rls":
		return fmt.Errorf("%w; the relay must see all rows, so give its role BYPASSRLS", err)
	}
	return fmt.Errorf("%w; run: %s", err, o.tables.grants(o.role))
}

// End ends a transaction, unless a change or an error has done that.
func (o *Outbox) End(ctx context.Context) error {
	const idle = 'I'
	if o.conn == nil || o.conn.TxStatus() == idle {
		return nil
	}
	// A rollback would look like a failure in the database's statistics.
	if err := o.conn.Exec(ctx, "COMMIT").Close(); err != nil {
		return o.fail(err)
	}
	return nil
}

// commit sends statements together with the COMMIT, and returns their results.
func (o *Outbox) commit(ctx context.Context, batch *pgconn.Batch) ([]*pgconn.Result, error) {
	batch.ExecParams("COMMIT", nil, nil, nil, nil)
	results, err := o.conn.ExecBatch(ctx, batch).ReadAll()
	if err != nil {
		return nil, o.failToRelay(err)
	}
	return results, nil
}

// parameters returns values in PostgreSQL's text format.
func parameters(values ...any) [][]byte {
	texts := make([][]byte, len(values))
	for i, value := range values {
		texts[i] = fmt.Append([]byte{}, value) // nil would be NULL
	}
	return texts
}
