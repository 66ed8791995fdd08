//go:build long

package acceptance

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

func TestARelayIsAGoodGuest(t *testing.T) {
	t.Parallel()
	db := newOutboxDB(t)
	url, _ := startNode(t)
	proxy := newFront(t, url)
	db.Query(`CREATE PUBLICATION everything FOR ALL TABLES`) // Each change now needs a primary key.
	db.relay(proxy.URL, "--keep=1h")
	db.insert(1, 25_000)
	db.awaitSent()
	db.Query(`UPDATE oncelog_outbox_sent SET sent_at = now() - interval '61 minutes' WHERE position < 25000`)
	db.Await("25000", `SELECT position FROM oncelog_outbox_sent`)

	// Each write takes a transaction id. This covers two checks for expired rows.
	db.Set("autovacuum", "off")
	db.Await("0", `SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'autovacuum worker'`)
	const nextID = `SELECT pg_snapshot_xmax(pg_current_snapshot())`
	before := db.Query(nextID)
	time.Sleep(7 * time.Second)
	require.Equal(t, before, db.Query(nextID))

	// While the cluster hangs, the relay ends its transactions itself. The server would end the whole session.
	var attempts atomic.Int32
	proxy.handle(func(_ http.ResponseWriter, r *http.Request, _ http.Handler) {
		attempts.Add(1)
		<-r.Context().Done()
	})
	const session = `SELECT pid FROM pg_stat_activity WHERE application_name = 'oncelog'`
	before = db.Query(session)
	db.insert(0, 0)
	testenv.Eventually(t, func() bool { return attempts.Load() == 2 }, time.Minute, pollInterval)
	require.Equal(t, before, db.Query(session))
}

func TestAnIdleRelaySendsFewStatements(t *testing.T) {
	t.Parallel()
	db := newOutboxDB(t)
	db.Restart("shared_preload_libraries = pg_stat_statements")
	db.Query(`CREATE EXTENSION pg_stat_statements`)
	url, _ := startNode(t)
	db.relay(url)
	db.insert(1, 1)
	db.awaitSent()
	time.Sleep(11 * time.Second) // The relay then counts as idle.

	begun := time.Now()
	db.Query(`SELECT pg_stat_statements_reset()`)
	time.Sleep(9 * time.Second)
	count, err := strconv.ParseFloat(db.Query(`SELECT sum(calls) FROM pg_stat_statements WHERE query NOT LIKE '%pg_stat%'`), 64)
	require.NoError(t, err)
	const oneCheck = 4 // A check of the log can fall on each end of that time.
	require.LessOrEqual(t, count, 5*time.Since(begun).Seconds()+oneCheck)
}

func TestARelayNamesAnOldTransaction(t *testing.T) {
	t.Parallel()
	// Enough deleted rows would take too long to insert, so a function that the poll calls is slow instead.
	for state, function := range map[string]string{
		"busy": `octet_length(text) RETURNS int LANGUAGE sql AS 'SELECT 1 FROM pg_sleep(0.01)'`,
		"idle": `row_security_active(text) RETURNS boolean LANGUAGE sql AS 'SELECT false FROM pg_sleep(0.06)'`,
	} {
		t.Run(state, func(t *testing.T) {
			t.Parallel()
			db := newOutboxDB(t)
			url, _ := startNode(t)
			dump := db.session("pg_dump", `BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1`)
			db.Query(`CREATE FUNCTION public.` + function + `; ALTER ROLE postgres SET search_path = public, pg_catalog`)
			relay := db.relay(url)
			n := 0
			testenv.Eventually(t, func() bool {
				if state == "busy" {
					n++
					db.insert(2*n, 2*n+1)
					db.awaitSent()
				}
				return strings.Contains(relay.err.String(), fmt.Sprintf("an old transaction of process %d (user postgres, application pg_dump)", dump.PID()))
			}, time.Minute, pollInterval)
		})
	}
}

func TestARelayContinuesWithoutAFrozenRelaysLock(t *testing.T) {
	t.Parallel()
	db := newOutboxDB(t)
	url, _ := startNode(t)
	proxy := newFront(t, url)
	stored, release := proxy.holdResponse()
	first := db.relay(proxy.URL)
	db.insert(1, 1)
	<-stored
	lock := db.Query(`SELECT classid || ', ' || objid FROM pg_locks WHERE locktype = 'advisory'`)
	require.Equal(t, cli.ExitGood, first.end())
	release()
	frozen := db.session("frozen", `BEGIN; SELECT pg_advisory_xact_lock(`+lock+`)`)

	begun := time.Now()
	second := db.relay(url)
	second.err.Find(t, fmt.Sprintf(`another relay has the lock, in the database's process %d, but row 1 has been first for 20s; continuing`, frozen.PID()))
	require.GreaterOrEqual(t, time.Since(begun), 20*time.Second)
	db.insert(2, 2)
	db.awaitSent()
	require.Equal(t, 1, strings.Count(second.err.String(), "without the lock"), "later rows don't wait again")
}

// After a normal autovacuum, the statistics say that the outbox has pages, but no rows. With a join, the planner
// then compared all pairs of a batch's rows, which ran into the statement's timeout.
func TestABacklogMovesWithTheStatisticsOfAnEmptyOutbox(t *testing.T) {
	t.Parallel()
	db := newOutboxDB(t)
	url, _ := startNode(t)
	db.Query(`ALTER TABLE oncelog_outbox SET (autovacuum_enabled = off)`)
	db.insert(1, 1000)
	db.Query(`DELETE FROM oncelog_outbox`)
	db.Query(`ANALYZE oncelog_outbox`)
	db.insert(1, 1000)
	// Each comparison of two rows' versions calls this operator.
	db.Query(`CREATE SEQUENCE comparisons;
		CREATE FUNCTION same(xid, xid) RETURNS boolean LANGUAGE plpgsql COST 0.1
			AS $$BEGIN RETURN nextval('comparisons') > 0 AND xideq($1, $2); END$$;
		CREATE OPERATOR public.= (LEFTARG = xid, RIGHTARG = xid, FUNCTION = same);
		ALTER ROLE postgres SET search_path = public, pg_catalog`)
	db.relay(url)
	db.awaitSent()
	require.Equal(t, "t", db.Query(`SELECT last_value BETWEEN 1000 AND 10000 FROM comparisons`))
}

// If the sent rows' statistics say the same, the planner must not search an index for each row.
func TestSentRowsExpireWithTheStatisticsOfAnEmptyTable(t *testing.T) {
	t.Parallel()
	db := newOutboxDB(t)
	url, _ := startNode(t)
	const fill = `INSERT INTO oncelog_outbox_sent (id, topic, event_id, "timestamp", source, payload, position, sent_at)
		SELECT n, 'order', n, now(), 'shop', '{}', 1, now() - interval '9 days' FROM generate_series(1, %d) AS n`
	db.relay(url)
	db.insert(1, 1)
	db.awaitSent()
	db.Query(`ALTER TABLE oncelog_outbox_sent SET (autovacuum_enabled = off)`)
	db.Query(fmt.Sprintf(fill, 2000) + `; DELETE FROM oncelog_outbox_sent`)
	db.Query(`ANALYZE oncelog_outbox_sent`)
	db.Query(fmt.Sprintf(fill, 30_000))
	db.Await("0", `SELECT count(*) FROM oncelog_outbox_sent`)
	// The statistics follow with a delay.
	db.Await("t", `SELECT n_tup_del >= 32000 FROM pg_stat_user_tables WHERE relname = 'oncelog_outbox_sent'`)
	require.Equal(t, "t", db.Query(`SELECT sum(idx_scan) < 10000 FROM pg_stat_user_indexes WHERE relname = 'oncelog_outbox_sent'`))
}

func TestARelayGivesWayToTheUsersTransactions(t *testing.T) {
	t.Parallel()
	db := newOutboxDB(t)
	url, log := startNode(t)
	db.relay(url, "--keep=1h")
	db.insert(1, 3)
	db.awaitSent()

	// A migration locks the tables in another order than the relay, and adds columns with common names.
	migration := db.session("migration", `BEGIN; ALTER TABLE oncelog_outbox ADD key text, ADD version int, ADD position int, ADD reason text`)
	db.Await("1", `SELECT count(*) FROM pg_locks WHERE NOT granted`)
	time.Sleep(1500 * time.Millisecond) // A relay that still waits has made its only check for a deadlock.
	require.NoError(t, migration.Exec(t.Context(), `ALTER TABLE oncelog_outbox_sent ADD key text, ADD version int; COMMIT`).Close())

	// An erasure keeps a row locked that is due to expire.
	db.Query(`UPDATE oncelog_outbox_sent SET sent_at = now() - interval '3595 s'`)
	db.session("erasure", `BEGIN; DELETE FROM oncelog_outbox_sent WHERE position = 1`)
	db.Await("0", `SELECT count(*) FROM oncelog_outbox_sent WHERE position > 1`)
	db.insert(4, 4)
	db.awaitSent()
	require.Len(t, allEvents(t, log), 4)
}

func TestARelayNamesWhatBlocksIt(t *testing.T) {
	t.Parallel()
	t.Run("during a backlog", func(t *testing.T) {
		t.Parallel()
		db := newOutboxDB(t)
		url, _ := startNode(t)
		db.Query(`CREATE USER relay; GRANT SELECT, INSERT, UPDATE ON ALL TABLES IN SCHEMA public TO relay`)
		db.insert(1, 12_000)
		db.Query(db.relay(url, "--from="+db.URL("relay")).err.Find(t, `waiting for the database: permission denied .*; run: (.*)\n`))
		db.awaitSent()
	})
	t.Run("while it's idle", func(t *testing.T) {
		t.Parallel()
		db := newOutboxDB(t)
		url, _ := startNode(t)
		relay := db.relay(url)
		db.Await("1", `SELECT count(*) FROM pg_stat_activity WHERE query LIKE 'SELECT WHERE%'`)
		db.session("migration", `BEGIN; LOCK oncelog_outbox`)
		require.Contains(t, relay.err.Find(t, `waiting for the database: (.*)\n`), "another transaction holds a lock")
	})
}

func TestAUsersIndexDoesNotLetOneRowBlockTheOutbox(t *testing.T) {
	t.Parallel()
	db := newOutboxDB(t)
	url, log := startNode(t)
	db.Query(`CREATE INDEX ON oncelog_outbox_sent ((payload->>'customer'));
		INSERT INTO oncelog_outbox (topic, event_id, payload) VALUES ('order', '1', '{"note": "\u0000"}')`)
	db.insert(2, 3)
	db.relay(url).err.Find(t, `is set aside: not_kept: the event is stored at position 1, but an index`)
	db.awaitSent()
	require.Equal(t, "1 2 3", eventIDs(t, log))
	require.Equal(t, "1", db.Query(`SELECT event_id FROM oncelog_outbox`))
}

func TestAnOutageTakesNoConnectionFromAPool(t *testing.T) {
	t.Parallel()
	db := newOutboxDB(t)
	pooler := db.Pooler(1)
	// The check of the log hangs until the test has used the pool's only connection.
	asked, released := make(chan struct{}, 1), make(chan struct{})
	var gaveUp atomic.Bool
	hanging := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		select {
		case asked <- struct{}{}:
		default:
		}
		select {
		case <-released:
		case <-r.Context().Done():
			gaveUp.Store(true)
		}
	}))
	defer hanging.Close()
	defer close(released)
	db.insert(1, 1)
	db.relay(hanging.URL, "--from="+pooler.URL("postgres"))
	<-asked
	require.Equal(t, "1", pooler.Query(`SELECT count(*) FROM oncelog_outbox`))
	require.False(t, gaveUp.Load())
}
