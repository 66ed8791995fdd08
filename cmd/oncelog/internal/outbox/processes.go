package outbox

import (
	"cmp"
	"context"
	"fmt"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/postgres"
)

// OldTransaction is a transaction that keeps PostgreSQL from removing deleted rows.
type OldTransaction struct {
	// Process names the transaction's process for people.
	Process string
	// horizon tells the transactions of one process apart.
	horizon string
}

// OldestTransaction returns the oldest transaction of another process, or the zero value if there is none.
func (o *Outbox) OldestTransaction(ctx context.Context) (OldTransaction, error) {
	// The senders for replicas belong to no database.
	row, err := postgres.FirstRow(ctx, o.conn, `SELECT pid, usename, application_name, coalesce(backend_xmin, backend_xid)
		FROM pg_stat_activity
		WHERE coalesce(backend_xmin, backend_xid) IS NOT NULL AND coalesce(datname = current_database(), true)
		AND usename IS NOT NULL AND pid <> pg_backend_pid()
		ORDER BY greatest(age(backend_xmin), age(backend_xid)) DESC, backend_xid IS NULL, pid LIMIT 1`)
	if err != nil {
		return OldTransaction{}, o.fail(err)
	}
	if row == nil {
		return OldTransaction{}, nil
	}
	process := fmt.Sprintf("process %s (user %s, application %s)", row[0], row[1], cmp.Or(row[2], "unknown"))
	return OldTransaction{Process: process, horizon: row[3]}, nil
}

// LockHolder returns the id of the process that has the advisory lock, or "".
func (o *Outbox) LockHolder(ctx context.Context) (string, error) {
	row, err := postgres.FirstRow(ctx, o.conn, `SELECT coalesce(min(pid)::text, '') FROM pg_locks JOIN pg_database d ON d.oid = database
		WHERE locktype = 'advisory' AND (classid, objid) = (`+o.lockKeys()+`) AND datname = current_database()`)
	if err != nil {
		return "", o.fail(err)
	}
	return row[0], nil
}
