package outbox

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"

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

	// conn is nil unless the fields in this group are known.
	conn   *pgconn.PgConn
	tables tables
	role   string
	isUTF8 bool
	// replacer is for [Outbox.fill].
	replacer *strings.Replacer

	// isSerializable reports whether that is the default for the connection's transactions.
	isSerializable bool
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
	config, err := o.address.Config()
	if err != nil {
		return err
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
	o.isUTF8 = conn.ParameterStatus("server_encoding") == "UTF8"
	checked := ""
	if !o.isUTF8 {
		checked = identifier(o.tables.utf8)
	}
	address := net.JoinHostPort(config.Host, strconv.Itoa(int(config.Port))) + "/" + config.Database
	o.replacer = strings.NewReplacer(append(o.tables.placeholders(), "{checked}", checked, "{'address'}", literal(address))...)
	return nil
}

// fill replaces the [tables.placeholders] and two more. {'address'} is where the relay looks for the database.
// {checked}(text) is NULL if the text has no equivalent in UTF-8, which would otherwise fail the whole statement.
func (o *Outbox) fill(sql string) string { return o.replacer.Replace(sql) }

// fail closes the connection, which ends its transaction, and returns err with a message for people.
func (o *Outbox) fail(err error) error {
	o.Close()
	return postgres.Explain("", err)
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
