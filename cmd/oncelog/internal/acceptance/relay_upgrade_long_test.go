//go:build long

package acceptance

import (
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/oncelog/oncelog/internal/testkit/postgrestest"
)

// newEarlierOutbox returns tables of 0.13.0. The row "aside" and the orders 4 to 6 aren't sent.
func newEarlierOutbox(t *testing.T) *outboxDB {
	db := &outboxDB{postgrestest.New(t), t}
	db.Query(unpackEarlierFiles(t, "outbox-0.13.0").read("outbox.sql"))
	return db
}

// To a snapshot from before the upgrade, the rewritten outbox looks empty.
func TestAnUpgradeNextToOlderSnapshots(t *testing.T) {
	t.Parallel()
	db := newEarlierOutbox(t)
	const snapshot = `BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1`
	writer, migration := db.session("app", snapshot), db.session("migration", snapshot)
	db.Query(`UPDATE oncelog_outbox_state SET position = position`) // as a relay does
	require.NoError(t, migration.Exec(t.Context(), good(t, "", "relay", "schema", "--upgrade")+`COMMIT`).Close())
	require.NoError(t, writer.Exec(t.Context(), insertOne("7")+`COMMIT`).Close())
	db.insert(8, 12)
	require.Equal(t, "aside 4 5 6 7 8 9 10 11 12", db.Query(waitingOrder))
	require.Equal(t, "2", db.Query(`SELECT version FROM oncelog_outbox_state`))
}

// A status check locks the tables in the opposite order, and has long made its only search for a deadlock.
func TestAnUpgradeOutlastsAStatusCheck(t *testing.T) {
	t.Parallel()
	db := newEarlierOutbox(t)
	slow := db.session("slow", `BEGIN; LOCK oncelog_outbox_sent IN ACCESS SHARE MODE`)
	status := db.session("status", `BEGIN; SET deadlock_timeout = '1h'; SET statement_timeout = '5s'; LOCK oncelog_outbox IN ACCESS SHARE MODE`)
	migration, upgrade := db.session("migration", ``), good(t, "", "relay", "schema", "--upgrade")
	var running errgroup.Group
	running.Go(func() error { return migration.Exec(t.Context(), upgrade).Close() })
	db.Await("1", `SELECT count(*) FROM pg_locks WHERE NOT granted`)
	running.Go(func() error { return slow.Exec(t.Context(), `SELECT pg_sleep(0.5); COMMIT`).Close() })
	require.ErrorContains(t, status.Exec(t.Context(), `TABLE oncelog_outbox_state`).Close(), "statement timeout")
	require.NoError(t, running.Wait())
}
