//go:build long

package acceptance

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/internal/testkit/postgrestest"
)

// newUsedOutbox returns an outbox whose orders 1 to 3 are sent, and whose orders 4 to 6 wait.
func newUsedOutbox(t *testing.T, target string) *outboxDB {
	db := newOutboxDB(t)
	relay := db.relay(target)
	db.insert(1, 3)
	db.awaitSent()
	relay.err.Find(t, `press Ctrl-C`)
	db.awaitRemembered()
	require.Equal(t, cli.ExitGood, relay.end())
	db.insert(4, 6)
	return db
}

// awaitRemembered waits until a relay has recorded the running server.
func (db *outboxDB) awaitRemembered() {
	db.Await("t", `SELECT left(server, 26)::timestamptz = pg_postmaster_start_time() FROM oncelog_outbox_state`)
}

// requireCopy requires that a relay stops, and returns the statements for a copy and for a database that has moved.
func (db *outboxDB) requireCopy(target string, flags ...string) (forCopy, forMove string) {
	db.t.Helper()
	const rows = `SELECT (SELECT count(*) FROM oncelog_outbox), (SELECT count(*) FROM oncelog_outbox_sent WHERE lost = 0)`
	before := db.Query(rows)
	relay := db.relay(target, flags...)
	forCopy = relay.err.Find(db.t, `this database may be a copy.*\n +(TRUNCATE .*)\n`)
	forMove = relay.err.Find(db.t, `If it's the original.*, run:\n +(.*)\n`)
	require.Equal(db.t, cli.ExitFailed, relay.end())
	require.Equal(db.t, before, db.Query(rows))
	return forCopy, forMove
}

func TestARelayStopsInACopyOfTheDatabase(t *testing.T) {
	t.Parallel()
	production, productionLog := startNode(t)
	staging, stagingLog := startNode(t)
	original := newUsedOutbox(t, production)
	db := &outboxDB{original.Snapshot(), t}
	db.Start()
	db.Query(insertOne("test"))

	db.requireCopy(production)
	forCopy, _ := db.requireCopy(staging, "--new-log")
	require.Equal(t, "1 2 3", eventIDs(t, productionLog))
	db.Query(forCopy)
	db.Query(insertOne("later"))
	db.relay(staging)
	db.awaitSent()
	require.Equal(t, "later", eventIDs(t, stagingLog))
}

func TestARelayNoticesACopyOnTheSameServer(t *testing.T) {
	t.Parallel()
	url, _ := startNode(t)
	db := newUsedOutbox(t, url)
	db.Query(`CREATE DATABASE staging TEMPLATE postgres`)
	db.requireCopy(url, "--from=postgres://postgres@/staging?host="+db.Host())
}

// Behind one address, only another log gives a copy away. A restart, a failover or a second address alone needs nothing.
func TestARelayFollowsItsDatabase(t *testing.T) {
	t.Parallel()
	url, log := startNode(t)
	db := newUsedOutbox(t, url)
	pooler := db.Pooler(4)
	pooled := "--from=" + pooler.URL("postgres")
	relay := db.relay(url, pooled)
	db.Await("2", `SELECT cardinality(addresses) FROM oncelog_outbox_state`)
	db.Restart()
	db.awaitRemembered()
	db.awaitSent()
	require.Equal(t, cli.ExitGood, relay.end())

	next := &outboxDB{db.Snapshot(), t}
	next.Start()
	pooler.Switch(next.Server)
	staging, _ := startNode(t)
	next.requireCopy(staging, pooled, "--new-log")
	next.insert(7, 7)
	next.relay(url, pooled)
	next.awaitSent()
	require.Equal(t, numbers(7), eventIDs(t, log))
}

// Logical replication copies the rows, but not the sequence.
func TestAnOutboxMovesByLogicalReplication(t *testing.T) {
	t.Parallel()
	url, log := startNode(t)
	old := newUsedOutbox(t, url)
	old.Restart("wal_level = logical")
	old.Query(`CREATE PUBLICATION everything FOR ALL TABLES`)
	db := &outboxDB{postgrestest.New(t), t}
	db.Pipe(old.Dump("--schema-only", "--no-publications"), "psql", "-v", "ON_ERROR_STOP=1")
	db.Query(`CREATE SUBSCRIPTION upgrade CONNECTION '` + old.Database + `' PUBLICATION everything`)
	db.Await("3", `SELECT count(*) FROM pg_subscription_rel WHERE srsubstate = 'r'`)
	old.insert(7, 7)
	db.Await("4 5 6 7", waitingOrder)
	db.Query(`DROP SUBSCRIPTION upgrade`)

	db.insert(8, 20)
	_, forMove := db.requireCopy(url)
	db.Query(forMove)
	db.relay(url)
	db.awaitSent()
	require.Equal(t, numbers(20), eventIDs(t, log))
}

func TestCopyCarriesAllColumns(t *testing.T) {
	t.Parallel()
	url, _ := startNode(t)
	old, db := newUsedOutbox(t, url), newOutboxDB(t)
	for _, table := range []string{"oncelog_outbox", "oncelog_outbox_sent"} {
		db.Pipe(old.Pipe(nil, "psql", "-c", `COPY (TABLE `+table+`) TO STDOUT`), "psql", "-c", `COPY `+table+` FROM STDIN`)
		require.Equal(t, old.Query(`TABLE `+table), db.Query(`TABLE `+table))
	}
	db.insert(7, 7)
	require.Equal(t, "4 5 6 7", db.Query(waitingOrder))
}

func TestARelayWaitsForPgRestore(t *testing.T) {
	t.Parallel()
	url, log := startNode(t)
	db := newUsedOutbox(t, url)
	dump := db.Dump("--format=custom")
	db.Query(`DROP SCHEMA public CASCADE; CREATE SCHEMA public`)

	db.Pipe(dump, "pg_restore", "--exit-on-error", "--section=pre-data")
	relay := db.relay(url)
	relay.err.Find(t, `waiting for the database: the outbox lacks its trigger order_at_commit or a primary key, as during pg_restore`)
	db.Pipe(dump, "pg_restore", "--exit-on-error", "--section=data", "--section=post-data")
	db.insert(7, 7)
	db.awaitSent()
	require.Equal(t, numbers(7), eventIDs(t, log))
}
