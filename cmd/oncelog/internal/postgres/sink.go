package postgres

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/oncelog/oncelog"
)

// Options describe what a [Sink] does.
type Options struct {
	// URL is the [Address] of the database.
	URL string
	// Table is a table of events to keep up to date.
	Table Table
	// SQL, if set, is a statement to run once for each event, instead of keeping a table. It may
	// contain the parameters @id, @topic and so on.
	SQL string
	// AllowNoRows accepts an UPDATE or DELETE that changes nothing. Without it, the event fails.
	AllowNoRows bool
	// Consumer is the name of the consumer, which the records of its effects contain.
	Consumer string
	// Say gets what people should know, such as that a table was created.
	Say func(format string, args ...any)
	// Waiting gets the reason why a call takes long, every few seconds. It runs on another goroutine,
	// but never after that call has returned.
	Waiting func(reason error)
}

// Sink writes events into a database. It has one connection, so only one goroutine may use it at a
// time.
type Sink struct {
	Options
	address Address
	// effect is the user's statement. It's nil for a table of events, where the row is the effect.
	effect *statement

	// prepared is set while the next three fields are known to fit the database.
	prepared bool
	// table has a row for each written event. It's the table of events, or oncelog_effects.
	table pgx.Identifier
	// record writes an event's row, and affects none if the row is already there. find returns it.
	record, find *statement
	// canCopy is set if new events can be added to the table with COPY. upserts is set from a failed
	// COPY until a transaction has only new events again.
	canCopy, upserts bool

	conn *pgconn.PgConn
	// server identifies the server of the last transaction by the time at which it started.
	server string
	// backend is the server's process that runs the current transaction, or nil.
	backend atomic.Pointer[string]
	// unreplicated is set if the last commit stopped waiting for the synchronous replicas.
	unreplicated bool

	checkpoints
}

// New returns a sink that isn't connected yet.
func New(o Options) (s *Sink, err error) {
	s = &Sink{Options: o}
	if s.address, err = ParseAddress(o.URL); err != nil {
		return nil, fmt.Errorf("the URL of the database: %w", err)
	}
	if o.SQL == "" {
		return s, nil
	}
	if err := checkHasEffect(o.SQL); err != nil {
		return nil, fmt.Errorf("the statement: %w", err)
	}
	s.effect, err = newStatement(o.SQL, columns)
	if err != nil {
		return nil, fmt.Errorf("the statement: %w", err)
	}
	return s, nil
}

// Close closes the connection. The next call opens another one.
func (s *Sink) Close() {
	if s.conn != nil {
		Close(s.conn)
	}
}

// Close closes a connection, and waits at most a second for that.
func Close(conn *pgconn.PgConn) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	_ = conn.Close(ctx)
}

func (s *Sink) isConnected() bool { return s.conn != nil && !s.conn.IsClosed() }

// outage is an error of the database as a whole. The statements of the transaction can't be its
// cause.
type outage struct{ error }

// Unwrap returns the original error.
func (e outage) Unwrap() error { return e.error }

// errRollBack makes [Sink.transact] roll back without an error.
var errRollBack = errors.New("roll back")

// transact calls body in a transaction, and commits unless body returns an error. settings has
// statements that run first, each with a semicolon.
func (s *Sink) transact(ctx context.Context, settings string, body func() error) error {
	defer s.watch(ctx)()
	if err := s.begin(ctx, settings); err != nil {
		s.Close() // The next connection may reach another server.
		return outage{err}
	}
	err := body()
	if err == nil {
		err = s.commit(ctx)
	}
	const idle = 'I' // after a COMMIT, even if PostgreSQL rejected it
	if s.isConnected() && s.conn.TxStatus() != idle {
		if err := s.exec(ctx, "ROLLBACK"); err != nil {
			s.Close()
		}
	}
	if errors.Is(err, errRollBack) {
		return nil
	}
	return err
}

const (
	// If a worker hangs or loses its network during a transaction, it must not block the worker that
	// takes over its events.
	limitHanging = `SET LOCAL idle_in_transaction_session_timeout = '10s';
		SET LOCAL tcp_keepalives_idle = 10; SET LOCAL tcp_keepalives_interval = 5; SET LOCAL tcp_keepalives_count = 3;`
	// A commit must survive a crash and a failover, because its events aren't redelivered. If it stops
	// waiting for a replica, a warning is the only sign.
	commitDurably = `SET LOCAL client_min_messages = warning;
		SELECT set_config('synchronous_commit', CASE WHEN wanted IN ('off', 'local') THEN 'on' ELSE wanted END, true)
		FROM current_setting('synchronous_commit') AS wanted;`
	identify = `SELECT pg_backend_pid(), extract(epoch FROM pg_postmaster_start_time()),
		current_setting('transaction_read_only')`
)

// begin begins a transaction. The server may have closed a connection that was idle, so begin then
// opens another one.
func (s *Sink) begin(ctx context.Context, settings string) (err error) {
	sql := "BEGIN;" + settings + limitHanging + commitDurably + identify
	var results []*pgconn.Result
	if s.isConnected() {
		results, err = s.conn.Exec(ctx, sql).ReadAll()
	}
	if !s.isConnected() {
		if s.conn, err = s.address.Connect(ctx, s.notice); err != nil {
			return err
		}
		results, err = s.conn.Exec(ctx, sql).ReadAll()
	}
	if err != nil {
		return err
	}
	row := results[len(results)-1].Rows[0]
	s.backend.Store(new(string(row[0])))
	s.server = string(row[1])
	if string(row[2]) == "on" {
		return ErrReadOnly
	}
	return nil
}

// commit commits, and returns nil only if the synchronous replicas have the transaction.
func (s *Sink) commit(ctx context.Context) error {
	s.unreplicated = false
	err := s.exec(ctx, "COMMIT")
	switch {
	case s.unreplicated:
		return outage{errUnreplicated}
	case err != nil && !s.isConnected(): // The commit may have succeeded, or was waiting for a replica.
		return outage{err}
	}
	return err
}

// notice watches for the warning that someone has canceled the wait for a replica. PostgreSQL then
// reports the commit as successful. The text of the warning depends on the server's language.
func (s *Sink) notice(_ *pgconn.PgConn, n *pgconn.Notice) {
	if n.Routine == "SyncRepWaitForLSN" {
		s.unreplicated = true
	}
}

func (s *Sink) exec(ctx context.Context, sql string) error { return s.conn.Exec(ctx, sql).Close() }

// run runs a statement for each event, and returns the results. It sends all events before it reads
// the first result.
func (s *Sink) run(ctx context.Context, st *statement, events ...oncelog.Delivery) ([]pgconn.CommandTag, error) {
	if len(events) == 0 {
		return nil, nil
	}
	// The first event prepares the unnamed statement, and the others reuse it.
	batch := new(pgconn.Batch)
	batch.ExecParams(st.sql, st.values(&events[0]), st.types(), nil, nil)
	for i := 1; i < len(events); i++ {
		batch.ExecPrepared("", st.values(&events[i]), nil, nil)
	}
	tags := make([]pgconn.CommandTag, 0, len(events))
	results := s.conn.ExecBatch(ctx, batch)
	for results.NextResult() {
		tag, _ := results.ResultReader().Close() // results.Close returns the error too.
		tags = append(tags, tag)
	}
	return tags, results.Close()
}
