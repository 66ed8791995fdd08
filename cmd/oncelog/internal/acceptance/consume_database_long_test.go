//go:build long

package acceptance

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/internal/testkit/postgrestest"
)

const payments = `{"topic":"payment","event_id":"P1","timestamp":"2026-01-01T10:00:00Z","source":"shop","payload":{"account":"ada","cents":5}}
{"topic":"payment","event_id":"P2","timestamp":"2026-01-01T10:00:00Z","source":"shop","payload":{"account":"bob","cents":-7}}
{"topic":"payment","event_id":"P3","timestamp":"2026-01-01T10:00:00Z","source":"shop","payload":{"account":"bob","cents":9}}
{"topic":"payment","event_id":"P4","timestamp":"2026-01-01T10:00:00Z","source":"shop","payload":{"account":"ada","cents":6}}
`

// This test covers what users see when events go into PostgreSQL, and when that fails.
func TestConsumeIntoPostgres(t *testing.T) {
	t.Parallel()
	server := postgrestest.New(t)
	target := nodeWithPayments(t)
	to := "--to=" + server.URL("postgres")

	// Mistakes end the command before it claims an event.
	for want, args := range map[string][]string{
		`connect to PostgreSQL: password authentication failed for user "locked"; set the password in ~/.pgpass or PGPASSWORD, and the user in the URL or PGUSER`:                 {"--to", server.URL("locked:wrong")},
		`connect to PostgreSQL: database "shop" does not exist; set the database at the end of the URL, as in postgres://app@db.example.com/shop, or in PGDATABASE`:               {"--to", strings.Replace(server.URL("postgres"), "/postgres?", "/shop?", 1)},
		`the table pg_catalog.pg_class: it needs the columns topic, event_id, id, timestamp, processed_at, source, payload: column "topic" of relation "pg_class" does not exist`: {to, "--table", "pg_catalog.pg_class"},
		`the statement: relation "acount" does not exist`: {to, "--sql", "DELETE FROM acount"},
	} {
		f := do(t, "", append([]string{"consume", "mistaken", target}, args...)...)
		require.Equal(t, cli.ExitFailed, f.status, f.err)
		require.Equal(t, "oncelog: "+want+"\n", strings.TrimPrefix(f.err, "created the table public.oncelog_effects\n"))
	}
	require.Contains(t, good(t, "", "consumers", target), "There are no consumers.")

	// A table of events. While PostgreSQL is away, the worker waits, and no event fails.
	warehouse := startCommand(t, "consume", "warehouse", "--timeout=1m", target, to, "--topic", "pay*")
	server.Await("1 P1, 2 P2, 3 P3, 4 P4", `SELECT string_agg(id || ' ' || event_id, ', ' ORDER BY id) FROM oncelog_events`)
	server.Kill()
	good(t, strings.ReplaceAll(payments, `"P`, `"Q`), "publish", target)
	warehouse.err.Find(t, `waiting for the database: connect to PostgreSQL: dial unix .* no such file or directory\n|waiting for the database: .*\n`)
	late := startCommand(t, "consume", "late", "--timeout=1m", target, to, "--table", "late")
	late.err.Find(t, `^waiting for the database: connect to PostgreSQL: dial unix .*\n`)
	server.Start()
	server.Await("8", `SELECT count(*)::text FROM oncelog_events`)
	server.Await("8", `SELECT count(*)::text FROM late`)
	require.Equal(t, cli.ExitGood, late.end())
	warehouse.err.Find(t, `the database is available again\n`)
	require.Equal(t, cli.ExitGood, warehouse.end())
	// The worker may still be reporting its last events as done when it's stopped.
	require.Regexp(t, `^created the table public.oncelog_events\nwarehouse has 4 events to do, from event 1 on; press Ctrl-C to stop\n`+
		`created the table public.oncelog_checkpoints\n(waiting for the database: [^\n]*\n)+the database is available again\n`+
		`(skipped \d events? that the table already has\n)?`+
		`(waiting for events in progress: \d; [^\n]*\n)?$`, warehouse.err.String())

	// PostgreSQL rejects an event, which becomes a dead letter. All others have their effect.
	file := filepath.Join(t.TempDir(), "balances.sql")
	require.NoError(t, os.WriteFile(file, []byte("INSERT INTO account AS a VALUES (@payload->>'account', (@payload->>'cents')::bigint)\n"+
		"\tON CONFLICT (id) DO UPDATE SET cents = a.cents + excluded.cents;\n"), 0o600))
	server.Query(`CREATE TABLE account (id text PRIMARY KEY, cents bigint CHECK (cents > 0))`)
	balances := startCommand(t, "consume", "balances", "--timeout=1m", target, to, "--key", "/payload/account", "--attempts", "1", "--sql", "@"+file)
	balances.err.Find(t, `event 2 failed, attempt 1 of 1: new row for relation "account" violates check constraint "account_cents_check"; it is a dead letter now\n`)
	balances.err.Find(t, `event 6 failed`)
	server.Await("ada 22, bob 18", `SELECT string_agg(id || ' ' || cents, ', ' ORDER BY id) FROM account`)
	require.Equal(t, cli.ExitGood, balances.end())

	again := []string{"consume", "balances", "--timeout=1m", target, to, "--dead", "--sql", "UPDATE account SET cents = cents + (@payload->>'cents')::bigint WHERE id = @payload->>'account'"}
	require.Equal(t, "dead letters done: 2 of 2\n", do(t, "", again...).err)
	require.Equal(t, "4", server.Query(`SELECT cents::text FROM account WHERE id = 'bob'`))
}

// nodeWithPayments starts a node that has the four payments, and returns its --targets flag.
func nodeWithPayments(t *testing.T) string {
	t.Helper()
	node := startCommand(t, serveArgs(filepath.Join(t.TempDir(), "n1"))...)
	target := "--targets=" + node.err.Find(t, `n1 serves (http://[0-9.:]+);`)
	good(t, payments, "publish", target)
	return target
}

// The worker reports what it waits for, when the reason changes, and what it has skipped.
func TestConsumeSaysWhatItWaitsFor(t *testing.T) {
	t.Parallel()
	server, target := postgrestest.New(t), nodeWithPayments(t)
	server.Query(`CREATE TABLE seen (n serial, id bigint); GRANT ALL ON seen TO locked; GRANT ALL ON SCHEMA public TO locked`)
	migration, err := pgconn.Connect(t.Context(), server.Database+" application_name=migration")
	require.NoError(t, err)
	defer func() { _ = migration.Close(t.Context()) }()
	require.NoError(t, migration.Exec(t.Context(), `BEGIN; LOCK seen`).Close())

	worker := startCommand(t, "consume", "seen", "--timeout=1m", "--attempts=1", target, "--to", server.URL("locked:secret"), "--sql", "INSERT INTO seen (id) VALUES (@id)")
	worker.err.Find(t, fmt.Sprintf(`waiting for the database: process %d holds a lock \(user postgres, application migration\)\n`, migration.PID()))
	server.Kill()
	worker.err.Find(t, `waiting for the database: connect to PostgreSQL: dial unix .*PGHOST and PGPORT\n`)
	server.Start()
	worker.err.Find(t, `waiting for the database: permission denied for sequence seen_n_seq\n`)
	server.Query(`GRANT USAGE ON seen_n_seq TO locked`)
	server.Await("4", `SELECT max(position) FROM oncelog_checkpoints`)
	good(t, "", "consumers", "seek", "seen", "0", target)
	worker.err.Find(t, `skipped 4 events whose effect is already recorded in oncelog_effects\n`)
	require.Equal(t, "4", server.Query(`SELECT count(*) FROM seen`))
	require.NotContains(t, worker.err.String(), "dead letter")
}

// Workers are idle when a replica that was behind takes over. One repeats the lost effects. The other
// one may not keep a checkpoint, so it stops, and prints a command that works when it's pasted.
func TestConsumeAfterTheDatabaseWentBack(t *testing.T) {
	t.Parallel()
	primary, target := postgrestest.New(t), nodeWithPayments(t)
	primary.Query(`CREATE TABLE seen (consumer text, id bigint); GRANT ALL ON seen TO locked`)
	replica := primary.Replica()
	consume := func(name, user string) *backgroundCommand {
		return startCommand(t, "consume", name, "--timeout=1m", target, "--sql", "INSERT INTO seen VALUES ('"+name+"', @id)",
			"--to", primary.URL(user)+","+replica.Host()+"&target_session_attrs=read-write")
	}
	const seen = `SELECT consumer, count(*), count(DISTINCT id) FROM seen GROUP BY 1 ORDER BY 1`
	free := consume("free", "postgres")
	primary.Await("free 4 4", seen)
	primary.Query(`GRANT SELECT, INSERT ON oncelog_effects TO locked`)
	locked := consume("locked", "locked:secret")
	replica.Await("free 4 4\nlocked 4 4", seen)
	replica.Kill()
	good(t, strings.ReplaceAll(payments, `"P`, `"Q`), "publish", target)
	const all = "free 8 8\nlocked 8 8"
	require.Eventually(t, func() bool {
		return strings.Count(do(t, "", "consumers", "--output=json", target).out, `"lag":0,`) == 2
	}, time.Minute, 50*time.Millisecond)
	require.Equal(t, all, primary.Query(seen))
	primary.Kill()
	replica.Start()
	replica.Promote()

	free.err.Find(t, `the database has failed over or was restored, so free goes back to event [1-5], and repeats the effects that are missing\n`)
	command := locked.err.Find(t, `the database has lost rows that this worker committed.*\n  oncelog (.*)\n`)
	require.Equal(t, cli.ExitFailed, locked.end())
	good(t, "", strings.Fields(command)...)
	consume("locked", "locked:secret")
	replica.Await(all, seen)
}

func TestASinkKeepsItsCheckpointBeforeDelayedEventsAndAppliesARetriedLetterOnce(t *testing.T) {
	t.Parallel()
	server, target := postgrestest.New(t), nodeWithPayments(t)
	server.Query(`CREATE TABLE seen (id bigint CONSTRAINT broken CHECK (id <> 2))`)
	consume := func(delay string) *backgroundCommand {
		return startCommand(t, "consume", "seen", "--timeout=1m", "--attempts=1", "--delay="+delay, target,
			"--to", server.URL("postgres"), "--sql", "INSERT INTO seen VALUES (@id)")
	}
	const seen, checkpoint = `SELECT string_agg(id::text, ' ' ORDER BY id) FROM seen`, `SELECT max(position) FROM oncelog_checkpoints`
	first := consume("0")
	server.Await("1 3 4", seen)
	server.Await("4", checkpoint)
	require.Equal(t, cli.ExitGood, first.end())

	second := consume("1h")
	second.err.Find(t, "press Ctrl-C to stop")
	good(t, strings.ReplaceAll(payments, `"P`, `"Q`), "publish", target)
	server.Query(`ALTER TABLE seen DROP CONSTRAINT broken`)
	good(t, "", "consumers", "dead", "retry", "seen", "2", target)
	server.Await("1 2 3 4", seen)
	require.Equal(t, cli.ExitGood, second.end())
	require.Equal(t, "4", server.Query(checkpoint))

	consume("0")
	server.Await("8", checkpoint)
	require.Equal(t, "1 2 3 4 5 6 7 8", server.Query(seen))
}
