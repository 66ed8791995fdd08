//go:build long

package acceptance

import (
	"archive/zip"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/internal/testkit/postgrestest"
	"github.com/oncelog/oncelog/node/security"
)

// session opens a connection that the test can keep in a transaction.
func (db *outboxDB) session(name, sql string) *pgconn.PgConn {
	conn, err := pgconn.Connect(db.t.Context(), db.Database+" application_name="+name)
	require.NoError(db.t, err)
	db.t.Cleanup(func() { _ = conn.Close(db.t.Context()) })
	require.NoError(db.t, conn.Exec(db.t.Context(), sql).Close())
	return conn
}

func (db *outboxDB) requireNoErrors() {
	db.t.Helper()
	require.Empty(db.t, db.Query(`SELECT error FROM oncelog_outbox WHERE error IS NOT NULL`))
}

func TestEachKindOfBadRowIsSetAsideWithItsRemedy(t *testing.T) {
	t.Parallel()
	db := newOutboxDB(t)
	target := startCommand(t, append(serveArgs(t.TempDir()), "--max-topics=3")...).err.Find(t, `n1 serves (http://[0-9.:]+);`)
	run := func(input, line string) result {
		return do(t, input, strings.Fields(line+" --timeout=1m --targets="+target)...)
	}
	require.Zero(t, run(`{"required": ["total"]}`, "schema set typed -").status)
	require.Zero(t, run("", "meter create calls --topic call").status)
	require.Zero(t, run("", `publish --topic typed {"total":1}`).status)
	require.Zero(t, run("", "meter create wallet --topic typed --sum total --grants grant").status)
	require.Zero(t, run("", `publish --topic call {}`).status)
	require.Zero(t, run("", `publish --topic order --event-id conflict {"n":1}`).status)
	require.Contains(t, run("", `publish --topic call --event-id refused --limit calls=0 {}`).out, "refused")

	// With its white space, the payload of "fits" has 1.5 MiB.
	const zeros = `jsonb_build_object('%s', array_fill(0, ARRAY[%d]))`
	bad := []struct{ id, topic, timestamp, payload, want string }{
		{"future", "'order'", "'infinity'", "'{}'", "invalid: timestamp is infinite; give the row the time of its event"},
		{"past", "'order'", "'-infinity'", "'{}'", "invalid: timestamp is infinite"},
		{"year", "'order'", "'0001-01-01'", "'{}'", "invalid: timestamp is in the year 1; only 1678 to 2261 are kept; correct the row"},
		{"control", `E'or\nder'`, "now()", "'{}'", "invalid: topic has the control character U+000A at byte 2; correct the row"},
		{"empty", "''", "now()", "'{}'", "invalid: topic must not be empty"},
		{"long", "repeat('x', 20000000)", "now()", "'{}'", "invalid: topic has more than 255 bytes"},
		{"twice", "'order'", "now()", `'{"a": 1, "a": 2}'`, "invalid: payload"},
		{"half", "'order'", "now()", `'{"a": "\ud800"}'`, "invalid: payload"},
		{"deep", "'order'", "now()", `(repeat('{"a":', 70) || '1' || repeat('}', 70))::jsonb`, "invalid: payload"},
		{"large", "'order'", "now()", fmt.Sprintf(zeros, "aaa", oncelog.MaxPayloadBytes/2-4), "too_large: payload has 1,572,861 bytes, but at most 1,048,576 are allowed, not counting white space; shorten it"},
		{"huge", "'order'", "now()", `jsonb_build_object('a', repeat('x', 34000000))`, "too_large: payload has 34,000,009 bytes"},
		{"schema", "'typed'", "now()", "'{}'", "invalid: payload"},
		{"free", "'typed'", "now()", `'{"total": "2,50"}'`, "invalid: payload can't be counted by the meter wallet"},
		{"topics", "'fourth'", "now()", "'{}'", "invalid: topic would be topic 4; 3 are allowed (--max-topics): put what differs into event_id or payload"},
		{"conflict", "'order'", "now()", `'{"n": 2}'`, "conflict: the event at position 3 has this topic and event_id, but another payload; delete the row, or give it another event_id"},
		{"refused", "'call'", "now()", "'{}'", "refused: a limit has refused an earlier event with this topic and event_id, which is final; delete the row"},
	}
	for i, row := range bad {
		db.Query(fmt.Sprintf(`INSERT INTO oncelog_outbox (event_id, topic, "timestamp", payload) VALUES ('%s', %s, %s, %s)`, row.id, row.topic, row.timestamp, row.payload))
		db.insert(i, i)
	}
	db.Query(`INSERT INTO oncelog_outbox (event_id, topic, payload) VALUES ('fits', 'order', ` + fmt.Sprintf(zeros, "aa", oncelog.MaxPayloadBytes/2-4) + `)`)
	db.relay(target)
	db.awaitSent()
	for _, row := range bad {
		reason := db.Query(`SELECT error FROM oncelog_outbox WHERE event_id = '` + row.id + `'`)
		require.True(t, strings.HasPrefix(reason, row.want), "%s: %s", row.id, reason)
		require.True(t, strings.HasSuffix(reason, ", and then set error to NULL"), reason)
	}
	const order = `SELECT string_agg(event_id, ' ' ORDER BY position) FROM oncelog_outbox_sent`
	require.Equal(t, "0 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 fits", db.Query(order))
	require.Contains(t, do(t, "", "relay", "status", db.from()).out, "To see 6 more rows")

	db.Query(guideBlock(t, "sql", "UPDATE oncelog_outbox", "id = 3", "event_id = 'schema'"))
	db.Await("0 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 fits schema", order)
}

func TestARowThatIsTooOldWarnsOfCountingTwice(t *testing.T) {
	t.Parallel()
	// In this fixture, the keys of the topic "lines" have expired up to March 2026.
	archive, err := zip.OpenReader(repository + "/node/testdata/format-9.zip")
	require.NoError(t, err)
	dir := filepath.Join(t.TempDir(), "format-9")
	require.NoError(t, os.CopyFS(dir, archive))
	require.NoError(t, archive.Close())
	db := newOutboxDB(t)
	db.Query(`INSERT INTO oncelog_outbox (topic, "timestamp", payload) VALUES ('lines', '2026-01-01', '{}')`)
	relay := db.relay(startCommand(t, append(serveArgs(dir), "--name=format-9")...).err.Find(t, `serves (http://[0-9.:]+);`))
	relay.err.Find(t, `row 1 is set aside: too_old: .* a new timestamp can count it twice; only if you know that it's new`)
}

func TestOnlyARowsOwnFaultSetsItAside(t *testing.T) {
	t.Parallel()
	db := newOutboxDB(t)
	url, log := startNode(t)
	proxy := newFront(t, url)
	relay := db.relay(proxy.URL)
	statuses := []int{400, 401, 403, 404, 408, 422, 429, 500, 502, 503, 507}
	for i, status := range statuses {
		var attempts atomic.Int32
		proxy.handle(func(w http.ResponseWriter, _ *http.Request, _ http.Handler) {
			if attempts.Add(1) == 3 {
				proxy.passAll()
			}
			w.WriteHeader(status)
		})
		db.insert(i, i)
		db.awaitSent()
		db.requireNoErrors()
	}
	require.Len(t, allEvents(t, log), len(statuses))

	// A proxy's 413 makes the batches smaller, and is only a row's fault if the row is alone.
	proxy.handle(func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if r.ContentLength > 10_000 {
			w.WriteHeader(http.StatusRequestEntityTooLarge)
			return
		}
		next.ServeHTTP(w, r)
	})
	db.Query(`INSERT INTO oncelog_outbox (topic, event_id, payload)
		SELECT 'order', 'n' || n, jsonb_build_object('a', repeat('x', CASE n WHEN 500 THEN 20000 ELSE 1 END)) FROM generate_series(1, 1000) AS n`)
	db.awaitSent()
	relay.err.Find(t, `a proxy rejected a request of [\d,]+ bytes as too large, so batches now have at most`)
	require.Regexp(t, `^n500 too_large: a proxy .* raise the proxy's limit`, db.Query(`SELECT event_id, error FROM oncelog_outbox`))
	require.Len(t, allEvents(t, log), len(statuses)+999)
}

func TestARelayWaitsForItsRights(t *testing.T) {
	t.Parallel()
	db, dir := newOutboxDB(t), t.TempDir()
	secret, token := filepath.Join(dir, "secret"), filepath.Join(dir, "token")
	good(t, "", "secret", "new", secret)
	target := startCommand(t, append(serveArgs(filepath.Join(dir, "n1")), "--cluster-secret-file", secret, "--api-tls=off")...).
		err.Find(t, `n1 serves (http://[0-9.:]+);`)
	replaceToken := func(flags string) {
		require.NoError(t, os.WriteFile(token+".new", []byte(good(t, "", strings.Fields("token create relay --timeout=1m --targets="+target+" --token-file="+rootToken(t, secret)+" "+flags)...)), 0o600))
		require.NoError(t, os.Rename(token+".new", token))
	}
	db.insert(1, 3)
	db.Query(`INSERT INTO oncelog_outbox (topic, payload) VALUES ('payment', '{}')`)
	db.insert(4, 5)

	wrong := do(t, "", "relay", "--from="+db.URL("locked:wrong"), "--targets="+target)
	require.Equal(t, cli.ExitFailed, wrong.status)
	require.Contains(t, wrong.err, `password authentication failed for user "locked"; set the password in`)

	require.NoError(t, os.WriteFile(token, []byte("oncelog_token_"+strings.Repeat("A", 43)), 0o600))
	relay := db.relay(target, "--from="+db.URL("locked:secret"), "--token-file="+token)
	db.Query(relay.err.Find(t, `waiting for the database: permission denied for table oncelog_outbox\w*; run: (.*)\n`))
	relay.err.Find(t, `waiting for the cluster: .*give --token-file a token that can publish and read`)
	replaceToken("--can publish,read --topic order")
	relay.err.Find(t, `waiting for the cluster: row `+db.Query(`SELECT id FROM oncelog_outbox WHERE topic = 'payment'`)+` blocks the outbox, because its topic "payment" is forbidden`)
	require.Equal(t, "payment\norder\norder", db.Query(`SELECT topic FROM oncelog_outbox ORDER BY id`))
	db.requireNoErrors()
	replaceToken("--can publish,read")
	db.awaitSent()

	// Row security would hide the rows in silence.
	db.Query(`ALTER TABLE oncelog_outbox ENABLE ROW LEVEL SECURITY`)
	db.insert(6, 6)
	relay.err.Find(t, `waiting for the database: .*row-level security.*give its role BYPASSRLS`)
	db.Query(`ALTER ROLE locked BYPASSRLS`)
	db.awaitSent()

	// A password that changes later doesn't stop the relay.
	db.Query(`ALTER ROLE locked PASSWORD 'other'`)
	db.Query(`SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'locked'`)
	relay.err.Find(t, `waiting for the database: connect to PostgreSQL: password authentication failed`)
	db.insert(7, 7)
	db.Query(`ALTER ROLE locked PASSWORD 'secret'`)
	db.awaitSent()
	db.requireNoErrors()
	require.NotContains(t, relay.err.String(), "secret")
}

// rootToken returns a file with the token that the cluster's secret implies.
func rootToken(t *testing.T, secretFile string) string {
	secrets, err := security.Read(secretFile)
	require.NoError(t, err)
	file := filepath.Join(t.TempDir(), "root.token")
	require.NoError(t, os.WriteFile(file, []byte(secrets[0].RootToken()), 0o600))
	return file
}

func TestATablesNameIsNeverReadAsSQL(t *testing.T) {
	t.Parallel()
	db := &outboxDB{postgrestest.New(t), t}
	url, log := startNode(t)
	db.Query(`CREATE TABLE victim (); CREATE SCHEMA "my schema"`)
	names := map[string]string{
		`x"; DROP TABLE victim; --`:  `"x""; DROP TABLE victim; --"`,
		"y'\nDROP TABLE victim; $1":  "\"y'\nDROP TABLE victim; $1\"",
		`"my schema"."a.b {sent}%s"`: `"my schema"."a.b {sent}%s"`,
		`z$$; DROP TABLE victim; \`:  `"z$$; DROP TABLE victim; \"`,
		`$upgrade$ {'sent'} %I :a`:   `"$upgrade$ {'sent'} %I :a"`,
		`public.Select`:              `"select"`,
	}
	for flag, quoted := range names {
		missing := do(t, "", "relay", db.from(), "--targets="+url, "--table", flag)
		require.Equal(t, cli.ExitFailed, missing.status)
		require.Regexp(t, `(?s)the database postgres has no table .*\n  oncelog relay schema --table `, missing.err)
		db.Query(good(t, "", "relay", "schema", "--table", flag))
		db.Query(good(t, "", "relay", "schema", "--upgrade", "--table", flag)) // It has nothing to do.
		db.Query(`INSERT INTO ` + quoted + ` (topic, payload) VALUES ('order', '{}')`)
		db.Query(`INSERT INTO ` + quoted + ` (topic, payload) VALUES ('order', '{}'); UPDATE ` + quoted + ` SET source = 'changed'`)
		require.Equal(t, "1\n3", db.Query(`SELECT id FROM `+quoted+` ORDER BY id`))
		relay := db.relay(url, "--table", flag)
		db.Await("0", `SELECT count(*) FROM `+quoted)
		good(t, "", "relay", "status", db.from(), "--table", flag)
		require.Equal(t, cli.ExitGood, relay.end())
	}
	require.Len(t, allEvents(t, log), 2*len(names))
	db.Query(`TABLE victim`)

	db.Query(`UPDATE select_state SET version = 3`)
	require.Contains(t, do(t, "", "relay", db.from(), "--table=select").err, "have version 3, but this oncelog only knows version 2")
	db.Query(`DROP TABLE select_sent`)
	require.Contains(t, do(t, "", "relay", "status", db.from(), "--table=select").err, "has no table public.select_sent")
}

func TestAPayloadArrivesAsItWasWritten(t *testing.T) {
	t.Parallel()
	url, log := startNode(t)
	for topic, payload := range map[string]string{
		"zero":     `{"note":"a\u0000b"}`,
		"spelling": `{"$type":"a","id":1E+30,"e":"\u00e9","a":-0.0}`,
	} {
		t.Run(topic, func(t *testing.T) {
			db := newOutboxDB(t)
			db.Query(`INSERT INTO oncelog_outbox (topic, payload) VALUES ('` + topic + `', '` + payload + `')`)
			db.relay(url)
			db.awaitSent()
			events := allEvents(t, log)
			require.Equal(t, payload, string(events[len(events)-1].Payload))
		})
	}
}

func TestARelayReadsOtherEncodings(t *testing.T) {
	t.Parallel()
	for encoding, bytes := range map[string]struct{ good, bad string }{"WIN1252": {`e9`, `81`}, "SQL_ASCII": {`c3a9`, `e9`}} {
		t.Run(encoding, func(t *testing.T) {
			t.Parallel()
			server := postgrestest.New(t)
			url, log := startNode(t)
			server.Query(`CREATE DATABASE shop ENCODING '` + encoding + `' TEMPLATE template0`)
			server.Database += " dbname=shop"
			db, from := &outboxDB{server, t}, "--from=postgres://postgres@/shop?host="+server.Host()
			db.Query(good(t, "", "relay", "schema"))
			text := func(hex string) string { return `convert_from('\x` + hex + `', '` + encoding + `')` }
			db.Query(fmt.Sprintf(`INSERT INTO oncelog_outbox (topic, event_id, source, payload) VALUES
				('order', '1', 'shop', ('{"a":"' || %[2]s || '"}')::json), (%[2]s, '2', 'shop', '{}'), ('order', %[2]s, 'shop', '{}'),
				('order', '4', %[2]s, '{}'), ('order', %[1]s, 'shop', ('{"a":"' || %[1]s || '"}')::json)`, text(bytes.good), text(bytes.bad)))
			relay := db.relay(url, from)
			relay.err.Find(t, `(?:row \d+ is set aside: invalid: a character has no equivalent in UTF-8; correct the row.*\n){4}`)
			db.awaitSent()
			require.Equal(t, "é", eventIDs(t, log))
			require.JSONEq(t, `{"a":"é"}`, string(allEvents(t, log)[0].Payload))
			require.Regexp(t, `\n0 +- +4\n`, do(t, "", "relay", "status", from).out)
		})
	}
}

func TestRepeatedIDsAndPositionsNeverBlockAMove(t *testing.T) {
	t.Parallel()
	db := newOutboxDB(t)
	url, log := startNode(t)
	proxy := newFront(t, url)
	db.relay(proxy.URL)
	db.insert(1, 2)
	db.awaitSent()
	db.Query(`TRUNCATE oncelog_outbox RESTART IDENTITY`)
	db.insert(2, 3)
	db.awaitSent()
	require.Equal(t, "1 1\n1 2\n3 2\n3 3", db.Query(`SELECT id, position FROM oncelog_outbox_sent ORDER BY position, id`))

	// A row that changes during its request isn't the event that was stored, so it must not count as sent.
	stored, release := proxy.holdResponse()
	db.insert(4, 4)
	<-stored
	db.Query(`UPDATE oncelog_outbox SET event_id = '5'`)
	release()
	db.awaitSent()
	require.Len(t, allEvents(t, log), 5)
}

func TestManyBadRowsCostFewBytesAndLines(t *testing.T) {
	t.Parallel()
	db := newOutboxDB(t)
	url, _ := startNode(t)
	good(t, `{"required": ["total"]}`, "schema", "set", "order", "-", "--timeout=1m", "--targets="+url)
	proxy := newFront(t, url)
	var sent atomic.Int64
	proxy.handle(func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		sent.Add(r.ContentLength)
		next.ServeHTTP(w, r)
	})
	const rows, rowBytes = 3000, 120
	db.insert(1, rows)
	relay := db.relay(proxy.URL)
	db.awaitSent()
	require.Less(t, sent.Load(), int64(5*rows*rowBytes))
	relay.err.Find(t, `(?:row \d+ is set aside.*\n){10}more rows are set aside`)
}
