package acceptance

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/internal/testkit/postgrestest"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// The orders 1 to 3 were sent, one row is set aside, and the orders 4 to 6 are waiting. The log already has
// order 4, as if the relay had been killed before its commit.
func TestAnEarlierOutboxSendsItsWaitingRowsOnce(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	f := unpackEarlierFiles(t, "outbox-0.13.0")
	db := &outboxDB{postgrestest.New(t), t}
	db.Query(f.read("outbox.sql"))
	n := f.serve(f.path("n1"))

	before := db.Query(`TABLE oncelog_outbox`)
	for _, args := range [][]string{{"relay", db.from(), "--new-log", "--targets=" + n.url}, {"relay", "status", db.from()}} {
		refused := do(t, "", args...)
		require.Equal(t, cli.ExitFailed, refused.status)
		require.Regexp(t, `the tables of oncelog 0.13.0; as their owner, run the SQL from:\n  oncelog relay schema --upgrade\n`, refused.err)
	}
	require.Equal(t, before, db.Query(`TABLE oncelog_outbox`))
	upgrade := good(t, "", "relay", "schema", "--upgrade")
	require.NotContains(t, upgrade, "%", "some drivers take that for a parameter")
	db.Query(upgrade)
	require.Regexp(t, `\n3 +.* 1\n\nrow 4, topic "order", event_id "aside"`, do(t, "", "relay", "status", db.from()).out)

	relay := db.relay(n.url, "--keep=36500d") // so that the rows that were sent earlier don't expire
	db.awaitSent()
	db.insert(7, 7)
	db.awaitSent()
	require.Equal(t, cli.ExitGood, relay.end())
	require.Equal(t, "1 1\n2 2\n3 3\n4 4\n5 5\n6 6\n7 7", db.Query(`SELECT event_id, position FROM oncelog_outbox_sent ORDER BY position`))
	require.Equal(t, "aside", db.Query(`SELECT event_id FROM oncelog_outbox`))
	require.Equal(t, "7", db.Query(`SELECT position FROM oncelog_outbox_state`))
	require.Equal(t, []string{"1", "2", "3", "4", "5", "6", "7"}, captured(t, `"event_id":"(.*?)"`, n.events()))
	require.Regexp(t, `duplicates\s+1\b`, n.run("stats"), "only order 4 was sent twice")
	require.Contains(t, n.events(), `"timestamp":"2026-12-01T00:00:00Z","source":"shop","payload":{"cents":6,"customer":"c0"}`)
}

// The dump ends at position 3, but both consumers have reached 6. Only the checkpoints can bring the rest back.
func TestEarlierSinksResumeFromTheirCheckpoints(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	f := unpackEarlierFiles(t, "sink-0.13.0")
	db := postgrestest.New(t)
	db.Query(f.read("sink.sql"))
	n := f.serve(f.path("n1"))
	n.publishOrders(6, 8)

	for consumer, flags := range map[string][]string{"warehouse": nil, "books": {"--sql", "INSERT INTO booked VALUES (@id)"}} {
		args := []string{"consume", consumer, "--timeout=1m", "--targets", n.url, "--to", db.URL("postgres")}
		worker := startCommand(t, append(args, flags...)...)
		db.Await("8", `SELECT position FROM oncelog_checkpoints WHERE consumer = '`+consumer+`'`)
		require.Contains(t, worker.err.String(), consumer+" goes back to event 4,")

		// The rows of the earlier release keep its events from having a second effect.
		require.Equal(t, cli.ExitGood, worker.end())
		n.run("consumers seek " + consumer + " 0")
		worker = startCommand(t, append(args, flags...)...)
		await(t, cli.ExitGood, `"done": ?8\b`, "consumers", "show", consumer, "--output=json", "--targets", n.url)
		require.Equal(t, cli.ExitGood, worker.end())
	}
	require.Equal(t, "1\n2\n3\n4\n5\n6\n7\n8", db.Query(`SELECT id FROM booked ORDER BY id`))
	require.Equal(t, "1 1 c1\n2 2 c2\n3 3 c0\n4 4 c1\n5 5 c2\n6 6 c0\n7 7 c1\n8 8 c2",
		db.Query(`SELECT id, event_id, payload->>'customer' FROM oncelog_events ORDER BY id`))
}
