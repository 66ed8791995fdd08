//go:build long

package acceptance

import (
	"fmt"
	"net/http"
	"os/exec"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"
)

// numbers returns "1 2 3", up to last.
func numbers(last int) string {
	all := make([]string, last)
	for i := range all {
		all[i] = strconv.Itoa(i + 1)
	}
	return strings.Join(all, " ")
}

func insertOne(eventID string) string {
	return `INSERT INTO oncelog_outbox (topic, event_id, payload) VALUES ('order', '` + eventID + `', '{}');`
}

const waitingOrder = `SELECT string_agg(event_id, ' ' ORDER BY id) FROM oncelog_outbox`

// SQLAlchemy sorts a flush by the names of the tables, so the INSERT comes before the UPDATE that locks the order.
const withSQLAlchemy = `
import sys
from concurrent.futures import ThreadPoolExecutor
from sqlalchemy import JSON, BigInteger, Column, Integer, Text, create_engine
from sqlalchemy.orm import Session, declarative_base

Base = declarative_base()

class Event(Base):
    __tablename__ = "oncelog_outbox"
    id = Column(BigInteger, primary_key=True)
    topic, event_id, payload = Column(Text), Column(Text), Column(JSON)

class Order(Base):
    __tablename__ = "orders"
    id, changes = Column(Integer, primary_key=True), Column(Text)

engine = create_engine("postgresql://app@/postgres", connect_args={"host": sys.argv[1]}, pool_size=8)

def change(n):
    with Session(engine) as session, session.begin():
        order = session.get(Order, 1)
        order.changes = Order.changes + f" {n}"
        session.add(Event(topic="order", event_id=str(n), payload={"note": "a\0b"}))

list(ThreadPoolExecutor(8).map(change, range(300)))
`

func TestAnORMsEventsArriveInTheOrderOfItsCommits(t *testing.T) {
	t.Parallel()
	python := pythonWith(t, "sqlalchemy", "psycopg2")
	db := newOutboxDB(t)
	url, log := startNode(t)
	db.Query(`CREATE USER app; CREATE USER relay; CREATE TABLE orders AS SELECT 1 AS id, '' AS changes; GRANT ALL ON orders TO app;` +
		guideBlock(t, "sql", "GRANT"))
	output, err := exec.CommandContext(t.Context(), python, "-c", withSQLAlchemy, db.Host()).CombinedOutput()
	require.NoError(t, err, "%s", output)
	db.relay(url, "--from="+db.URL("relay"))
	db.awaitSent()
	require.Equal(t, db.Query(`SELECT trim(changes) FROM orders`), eventIDs(t, log))
}

func TestARowGetsItsPlaceAtTheCommit(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]string{
		"unchanged":        ``,
		"changed":          `UPDATE oncelog_outbox SET source = 'till' WHERE event_id = '2';`,
		"saved by an ORM":  `UPDATE oncelog_outbox SET id = id, inserted_at = inserted_at WHERE event_id = '2';`,
		"with a savepoint": `SAVEPOINT s;` + insertOne("never") + `ROLLBACK TO s;`,
		"with a deletion":  insertOne("never") + `DELETE FROM oncelog_outbox WHERE event_id = 'never';`,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			db := newOutboxDB(t)
			late := db.session("app", `BEGIN;`+insertOne("2")+insertOne("3")+change)
			db.insert(1, 1)
			require.NoError(t, late.Exec(t.Context(), `COMMIT`).Close())
			require.Equal(t, "1 2 3", db.Query(waitingOrder))
		})
	}
}

// Django defers all foreign keys, so the check of a booking can wait for the transaction that frees its seat.
func TestARowFollowsTheTransactionThatADeferredCheckWaitsFor(t *testing.T) {
	t.Parallel()
	db := newOutboxDB(t)
	db.Query(`CREATE TABLE seat (id int PRIMARY KEY); INSERT INTO seat VALUES (1);
		CREATE TABLE booking (seat int REFERENCES seat INITIALLY DEFERRED)`)
	freeing := db.session("freeing", `BEGIN; SELECT FROM seat FOR UPDATE;`+insertOne("freed"))
	booking := db.session("booking", `BEGIN;`+insertOne("booked")+`INSERT INTO booking VALUES (1);`+insertOne("paid"))
	var committing errgroup.Group
	committing.Go(func() error { return booking.Exec(t.Context(), `COMMIT`).Close() })
	db.Await("1", `SELECT count(*) FROM pg_locks WHERE NOT granted`)
	require.NoError(t, freeing.Exec(t.Context(), `COMMIT`).Close())
	require.NoError(t, committing.Wait())
	require.Equal(t, "freed booked paid", db.Query(waitingOrder))
}

func TestForcedRowSecurityNeverUndoesTheOrder(t *testing.T) {
	t.Parallel()
	db := newOutboxDB(t)
	db.Query(`CREATE USER owner; ALTER TABLE oncelog_outbox OWNER TO owner; ALTER FUNCTION oncelog_outbox_order OWNER TO owner;
		ALTER TABLE oncelog_outbox ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY`)
	require.ErrorContains(t, db.session("app", ``).Exec(t.Context(), insertOne("hidden")).Close(), "row-level security hides the new row")

	db.Query(`CREATE POLICY tenant ON oncelog_outbox TO owner USING (topic = current_setting('app.topic'))`)
	const begin = `BEGIN; SET LOCAL app.topic = 'order';`
	late := db.session("app", begin+insertOne("2")+insertOne("never")+`DELETE FROM oncelog_outbox WHERE event_id = 'never'`)
	db.Query(begin + insertOne("1") + `COMMIT`)
	require.NoError(t, late.Exec(t.Context(), `COMMIT`).Close())
	require.Equal(t, "1 2", db.Query(waitingOrder))
}

func TestARenamedOutboxKeepsTheOrderOfCommits(t *testing.T) {
	t.Parallel()
	db := newOutboxDB(t)
	db.Query(`CREATE SCHEMA shop; ALTER TABLE oncelog_outbox SET SCHEMA shop; ALTER ROLE postgres SET search_path = shop`)
	late := db.session("app", `BEGIN;`+insertOne("2"))
	db.insert(1, 1)
	require.NoError(t, late.Exec(t.Context(), `COMMIT`).Close())
	require.Equal(t, "1 2", db.Query(waitingOrder))
}

func TestARowWaitsFromItsCommit(t *testing.T) {
	t.Parallel()
	db := newOutboxDB(t)
	long := db.session("app", `BEGIN;`+insertOne("1"))
	beforeCommit := db.Query(`SELECT clock_timestamp()`)
	require.NoError(t, long.Exec(t.Context(), `COMMIT`).Close())
	require.Equal(t, "t", db.Query(`SELECT inserted_at >= '`+beforeCommit+`' FROM oncelog_outbox`), "the status counts from this column")
}

func TestSerializableWritersNeverConflictInTheOutbox(t *testing.T) {
	t.Parallel()
	db := newOutboxDB(t)
	url, log := startNode(t)
	db.Query(`ALTER ROLE postgres SET default_transaction_isolation = serializable`)
	db.relay(url)
	db.insert(0, 0)
	db.awaitSent()
	// As long as this transaction is open, PostgreSQL keeps what the serializable ones have read.
	db.session("report", `BEGIN; SELECT 1`)
	var writers errgroup.Group
	for writer := range 6 {
		conn := db.session("app", ``)
		writers.Go(func() error {
			for n := range 100 {
				if err := conn.Exec(t.Context(), insertOne(fmt.Sprint(writer, "-", n))+`SELECT pg_sleep(0.001)`).Close(); err != nil {
					return err
				}
			}
			return nil
		})
	}
	require.NoError(t, writers.Wait())
	// Unlike awaitSent, this reads no table.
	db.Await("601", `SELECT position FROM oncelog_outbox_state`)
	require.Len(t, allEvents(t, log), 601)
	db.Await("t", `SELECT count(*) > 0 FROM pg_stat_activity WHERE query LIKE '%row_security_active%' AND application_name = 'oncelog' AND state = 'idle'`)
	require.Empty(t, db.Query(`SELECT relation::regclass FROM pg_locks
		WHERE mode = 'SIReadLock' AND relation IN (SELECT indexrelid FROM pg_index WHERE indrelid = 'oncelog_outbox'::regclass)`))
}

// While a backlog's batch is pending, the next one is already read. Neither a failure nor a late commit may change the order.
func TestABacklogKeepsItsOrder(t *testing.T) {
	t.Parallel()
	const rows = 60_000
	db := newOutboxDB(t)
	url, log := startNode(t)
	proxy := newFront(t, url)
	db.insert(1, rows)
	db.Query(`UPDATE oncelog_outbox SET topic = E'in\nvalid' WHERE event_id = '15000'`)
	var requests atomic.Int32
	proxy.handle(func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if requests.Add(1) == 3 {
			w.WriteHeader(http.StatusBadGateway)
			return
		}
		next.ServeHTTP(w, r)
	})
	db.relay(proxy.URL)
	db.awaitSent()
	require.Equal(t, strings.Replace(numbers(rows), " 15000 ", " ", 1), eventIDs(t, log))
	require.Equal(t, fmt.Sprint(rows-1), db.Query(`SELECT count(*) FROM oncelog_outbox_sent WHERE event_id::int = position + (position >= 15000)::int`))
}

// A transaction has got a small id, but only commits while a batch with greater ids is pending.
func TestABacklogDoesNotSkipALateCommit(t *testing.T) {
	t.Parallel()
	db := newOutboxDB(t)
	url, log := startNode(t)
	proxy := newFront(t, url)
	db.insert(0, 0)
	late := db.session("app", `BEGIN; SET CONSTRAINTS ALL IMMEDIATE;`+insertOne("first"))
	db.insert(1, 29_900)
	stored, release := proxy.holdResponse()
	db.relay(proxy.URL)
	<-stored
	require.NoError(t, late.Exec(t.Context(), `COMMIT;`+insertOne("second")).Close())
	release()
	db.awaitSent()
	require.Regexp(t, ` first .*second`, eventIDs(t, log))
}

func TestPreparedTransactionsDoNotWaitForEachOther(t *testing.T) {
	t.Parallel()
	db := newOutboxDB(t)
	db.Restart("max_prepared_transactions = 2")
	first, second := db.session("app", `BEGIN;`+insertOne("1")), db.session("app", `SET lock_timeout = '30s'; BEGIN;`+insertOne("2"))
	require.NoError(t, first.Exec(t.Context(), `PREPARE TRANSACTION 'first'`).Close())
	require.NoError(t, second.Exec(t.Context(), `PREPARE TRANSACTION 'second'`).Close())
	db.Query(`COMMIT PREPARED 'first'`)
	db.Query(`COMMIT PREPARED 'second'`)
	require.Equal(t, "1 2", db.Query(waitingOrder))
}
