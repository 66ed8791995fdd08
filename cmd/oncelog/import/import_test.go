//go:build unix

package main

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster/clustertest"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/testkit/postgrestest"
)

func TestMain(m *testing.M) {
	goleak.VerifyTestMain(m,
		goleak.IgnoreAnyFunction("github.com/hashicorp/memberlist.(*Memberlist).triggerFunc"),
		goleak.IgnoreAnyFunction("github.com/hashicorp/memberlist.(*Memberlist).pushPullTrigger"))
}

// oldTable is the table of the old system. Its ids have gaps, because a sequence skips the ids of
// duplicates that weren't inserted.
const oldTable = `CREATE TABLE %[1]s (
	id serial PRIMARY KEY, topic varchar NOT NULL, event_id varchar NOT NULL, timestamp timestamp NOT NULL,
	source varchar NOT NULL, payload jsonb NOT NULL, processed_at timestamp NOT NULL DEFAULT now(), UNIQUE (topic, event_id));
INSERT INTO %[1]s (id, topic, event_id, timestamp, source, payload)
	SELECT 3 * n, (ARRAY['order', 'payment', 'login', 'sensor'])[1 + n %% 4], 'event-' || n,
		'2025-12-19 06:36:16.388'::timestamp + n * interval '1 second', 'publisher-1', jsonb_build_object('value', n)
	FROM generate_series(1, %[2]d) n`

// old is a table of the old system and a new log of one node.
type old struct {
	*testing.T
	conn  *pgx.Conn
	args  []string
	nodes *client.Client
}

func newOld(t *testing.T, from, table string, rows int) *old {
	t.Helper()
	conn, err := pgx.Connect(t.Context(), from)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, conn.Close(context.Background())) })
	_, err = conn.Exec(t.Context(), fmt.Sprintf(oldTable, table, rows))
	require.NoError(t, err)
	n := clustertest.Start(t, clustertest.WithNodes(1)).Leader()
	return &old{T: t, conn: conn, nodes: n.Client(), args: []string{"--from", from, "--table", table, "--targets", n.URL()}}
}

// run runs the program and returns its exit status and its output.
func (o *old) run(more ...string) (status int, out, said string) {
	o.Helper()
	var stdout, stderr bytes.Buffer
	status = run(o.Context(), append(o.args, more...), &stdout, &stderr)
	return status, stdout.String(), stderr.String()
}

func (o *old) stats() oncelog.Stats {
	o.Helper()
	stats, err := o.nodes.Stats(o.Context(), oncelog.Linearizable)
	require.NoError(o, err)
	return stats
}

// inOrder checks that the log has the rows 1 to n of oldTable, in order.
func (o *old) inOrder(n int) {
	o.Helper()
	read := 0
	for e, err := range o.nodes.Events(o.Context(), oncelog.Query{}, oncelog.Linearizable) {
		require.NoError(o, err)
		read++
		if e.EventID != fmt.Sprint("event-", read) || string(e.Payload) != fmt.Sprintf(`{"value":%d}`, read) {
			require.Fail(o, "not the next row", "%d: %s %s", read, e.EventID, e.Payload)
		}
	}
	require.Equal(o, n, read)
}

// cannotWrite checks that the program's own transaction refuses to change the table.
func (o *old) cannotWrite(table string) {
	o.Helper()
	require.NoError(o, begin(o.Context(), o.conn.PgConn()))
	_, err := o.conn.Exec(o.Context(), "DELETE FROM "+pgx.Identifier{table}.Sanitize())
	require.ErrorContains(o, err, "read-only transaction")
	o.exec("ROLLBACK")
}

func (o *old) exec(sql string) {
	o.Helper()
	_, err := o.conn.Exec(o.Context(), sql)
	require.NoError(o, err)
}

func TestImport(t *testing.T) {
	t.Parallel()
	from := postgrestest.Start(t)
	for name, test := range map[string]func(*old){
		"whole": testWholeTable, "stopped": testStoppedAndStartedAgain, "refused": testRowsThatAreNotEvents,
		"published": testEventsOfBothSystems, "twice": testAKeyThatIsThereTwice,
		"nothing": testNothingToCopy,
	} {
		rows := 3000
		if name == "whole" {
			rows = 20_000
		}
		t.Run(name, func(t *testing.T) { test(newOld(t, from, name, rows)) })
	}
}

// All 20,000 rows are in the log, in order, and a second run stores nothing.
func testWholeTable(o *old) {
	o.cannotWrite("whole")
	status, out, said := o.run()
	require.Zero(o, status, said)
	require.Regexp(o, `rows in the table +20000\nstored +20000\n`, out)
	o.inOrder(20_000)
	first := o.stats()
	require.EqualValues(o, 20_000, first.Unique)

	status, out, said = o.run()
	require.Zero(o, status, said)
	require.Regexp(o, `stored +0\nin the log already +20000, 0 of them`, out)
	require.Equal(o, first.Unique, o.stats().Unique)
}

// If a run is stopped, its error shows where the next one can continue.
func testStoppedAndStartedAgain(o *old) {
	options, err := parse(o.args, o.Output())
	require.NoError(o, err)
	defer options.nodes.Close()
	ctx, stop := context.WithCancel(o.Context())
	defer stop()
	c := newCopying(options, o.Output())
	publish := c.publish
	c.publish = func(ctx context.Context, batch []oncelog.Event) ([]oncelog.Receipt, error) {
		if c.stored > 0 {
			stop()
		}
		return publish(ctx, batch)
	}
	err = c.run(ctx)
	require.ErrorIs(o, err, context.Canceled)
	after := regexp.MustCompile(`continue with --after (\d+),`).FindStringSubmatch(err.Error())
	require.Len(o, after, 2, err.Error())
	require.Equal(o, fmt.Sprint(3*c.stored), after[1], "row 3n has event n")

	status, out, said := o.run("--after", after[1])
	require.Zero(o, status, said)
	require.Regexp(o, fmt.Sprintf(`rows in the table +%d\n`, 3000-c.stored), out)
	o.inOrder(3000)
}

// Rows that aren't events are reported and left out. A strict run ends at the first one.
func testRowsThatAreNotEvents(o *old) {
	for id, change := range map[int]string{
		1500: `topic = ''`, 1503: `payload = '[1]'`, 1506: `event_id = E'a\nb'`, 1509: `timestamp = 'infinity'`,
		1512: `payload = jsonb_build_object('long', repeat('x', 1048576))`, 1515: `payload = jsonb_build_object('long', repeat('x', 5000000))`,
	} {
		o.exec(fmt.Sprintf(`UPDATE refused SET %s WHERE id = %d`, change, id))
	}
	status, _, said := o.run("--strict")
	require.Equal(o, exitFailed, status)
	require.Contains(o, said, "row 1500: not an event: /topic must not be empty")
	require.Contains(o, said, "continue with --after 1497,")
	require.EqualValues(o, 499, o.stats().Unique)

	status, out, said := o.run()
	require.Equal(o, exitFailed, status)
	for _, line := range []string{
		"row 1500 is left out: not an event: /topic must not be empty",
		"row 1503 is left out: not an event: /payload must be a JSON object",
		"row 1506 is left out: not an event: /event_id has the control character U+000A",
		"row 1509 is left out: not an event: /timestamp \"infinity\" is not a timestamp",
		"row 1512 is left out: a value of more than 1048576 bytes",
		"row 1515 is left out: the payload: over the size limit",
		"6 rows are not events and were left out",
	} {
		require.Contains(o, said, line)
	}
	require.Regexp(o, `stored +2495\nin the log already +499, 0 of them with another payload\nleft out +6\n`, out)
}

// An event that was published to both systems is stored once. JSONB has changed the order of the
// names in its payload and the format of its numbers, which isn't a conflict.
func testEventsOfBothSystems(o *old) {
	o.exec(`UPDATE published SET payload = '{"value": 1.10, "a": 1e3, "big": 12345678901234567890}' WHERE id <= 6`)
	payload := []byte(`{"value":1.10,"a":1e3,"big":12345678901234567890}`)
	event := oncelog.Event{Topic: "payment", EventID: "event-1", Source: "publisher-1", Payload: payload}
	event.Timestamp, _ = oncelog.ParseTimestamp("2025-12-19T06:36:17.388Z")
	_, err := o.nodes.Publish(o.Context(), event)
	require.NoError(o, err)

	status, out, said := o.run()
	require.Zero(o, status, said)
	require.Regexp(o, `stored +2999\nin the log already +1, 0 of them with another payload`, out)
	for e, err := range o.nodes.Events(o.Context(), oncelog.Query{Limit: 2}, oncelog.Linearizable) {
		require.NoError(o, err)
		if e.ID == 1 {
			require.Equal(o, event, e.Event, "the first payload stays")
		} else {
			require.JSONEq(o, string(payload), string(e.Payload))
			require.Equal(o, `{"a":1000,"big":12345678901234567890,"value":1.10}`, string(e.Payload))
			require.Equal(o, event.Timestamp.Add(1e9), e.Timestamp, "without a zone it is UTC")
		}
	}
}

// Without its constraint, the table can have two rows with the same key, but the log has only one
// event.
func testAKeyThatIsThereTwice(o *old) {
	o.exec(`ALTER TABLE twice DROP CONSTRAINT twice_topic_event_id_key`)
	o.exec(`UPDATE twice SET event_id = 'event-4' WHERE id = 24`)
	status, _, said := o.run()
	require.Equal(o, exitFailed, status)
	require.Contains(o, said, `topic "order": 750 rows were copied, but the log has 749 events: is (topic, event_id) unique in the table?`)
}

// A run that finds no rows reports that, because the database or the id may be wrong.
func testNothingToCopy(o *old) {
	status, _, said := o.run("--after", "9000")
	require.Zero(o, status, said)
	require.Equal(o, "nothing is copied: table \"public\".\"nothing\" of the database \"postgres\" has no rows after the id 9000\n", said)
	o.exec(`DELETE FROM nothing`)
	status, _, said = o.run()
	require.Zero(o, status, said)
	require.Equal(o, "nothing is copied: table \"public\".\"nothing\" of the database \"postgres\" has no rows\n", said)
}

// The importer shares a session of a pooler with other clients, finds a table as SQL does, and
// outlasts the role's timeout. The database's encoding isn't UTF-8.
func TestImportAsPeopleRunPostgres(t *testing.T) {
	t.Parallel()
	server := postgrestest.New(t)
	o := newOld(t, server.Database, "ShopEvents", 3000)
	server.Query(`ALTER ROLE postgres SET client_encoding = LATIN1; UPDATE shopevents SET source = U&'caf\00E9' WHERE id = 3`)
	server.Query(`CREATE VIEW slow AS SELECT * FROM shopevents WHERE (SELECT pg_sleep(0.3)) IS NOT NULL AND id < 10;
		GRANT SELECT ON slow TO locked; ALTER ROLE locked SET statement_timeout = '200ms'`)
	pooler := server.Pooler(1)
	for _, args := range [][]string{
		{"--from", server.URL("locked:secret") + "&keepalives_idle=5", "--table", "slow"},
		{"--from", pooler.URL("postgres")},
		{"--from", pooler.URL("postgres"), "--after", "8000"},
	} {
		status, _, said := o.run(args...)
		require.Zero(t, status, said)
	}
	o.inOrder(3000)
	for e, err := range o.nodes.Events(t.Context(), oncelog.Query{Limit: 1}, oncelog.Linearizable) {
		require.NoError(t, err)
		require.Equal(t, "café", e.Source)
	}
	require.Equal(t, "0", pooler.Query(`SELECT count(*) FROM pg_prepared_statements`))
	status, _, said := o.run("--from", server.URL("locked:wrong"))
	require.Equal(t, exitFailed, status)
	require.Contains(t, said, "set the password in ~/.pgpass or PGPASSWORD")
}

// The default address may belong to the old system's API, which must get no events.
func TestNothingIsSentToAnotherAPI(t *testing.T) {
	t.Parallel()
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet {
			t.Errorf("%s %s", r.Method, r.URL)
		}
		http.Error(w, `{"detail":"Not Found"}`, http.StatusNotFound)
	}))
	t.Cleanup(api.Close)
	var out, said bytes.Buffer
	require.Equal(t, exitFailed, run(t.Context(), []string{"--targets", api.URL}, &out, &said))
	require.Contains(t, said.String(), "--targets: no node of oncelog is ready: unexpected answer: 404 Not Found")
	require.Empty(t, out.String())
}

func TestWrongUse(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		args []string
		says string
	}{
		"argument":     {[]string{"events"}, `unexpected argument "events": there are only flags`},
		"table":        {[]string{"--table", "a.b.c"}, `--table "a.b.c": must be a table or schema.table`},
		"empty table":  {[]string{"--table", ""}, `--table "": must be`},
		"database":     {[]string{"--from", "mysql://db"}, "--from: "},
		"targets":      {[]string{"--targets", "ftp://n1"}, `--targets: `},
		"after":        {[]string{"--after", "6-8"}, "must be a whole number"},
		"unknown flag": {[]string{"--to", "x"}, "-to"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var said bytes.Buffer
			require.Equal(t, exitUsage, run(t.Context(), tc.args, t.Output(), &said))
			require.Contains(t, said.String(), tc.says)
		})
	}
}

// A database URL from a Python project's Compose file works unchanged.
func TestURLsOfSQLAlchemy(t *testing.T) {
	t.Parallel()
	for _, url := range []string{"postgresql+asyncpg://user:pass@storage:5432/db", "postgresql://user:pass@storage:5432/db"} {
		o, err := parse([]string{"--from", url}, t.Output())
		require.NoError(t, err)
		config, err := o.database.Config()
		require.NoError(t, err)
		require.Equal(t, "storage", config.Host)
		require.Equal(t, "pass", config.Password)
	}
}
