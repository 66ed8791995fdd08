//go:build long && unix

package scenarios

import (
	"os"
	"os/exec"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/releases"
	"github.com/oncelog/oncelog/internal/testkit/postgrestest"
)

// The tables of version 1 have lost, waiting and set-aside rows. They are upgraded next to writers.
func TestAnOutboxIsUpgradedWhileWritersRun(t *testing.T) {
	t.Parallel()
	tables, err := os.ReadFile("testdata/outbox-1.sql")
	require.NoError(t, err)
	b := newBankWithoutOutbox(t, cluster.Options{Nodes: 1})
	b.database.Query(string(tables))
	b.locksFirst = true
	const rights = `CREATE USER app; CREATE USER relay;
		GRANT INSERT, SELECT (id) ON oncelog_outbox TO app;
		GRANT SELECT, INSERT, UPDATE, DELETE ON oncelog_outbox, oncelog_outbox_sent, oncelog_outbox_state TO relay;`
	b.database.Query(rights + `CREATE USER owner; GRANT CREATE ON SCHEMA public TO owner;
		ALTER TABLE oncelog_outbox OWNER TO owner; ALTER TABLE oncelog_outbox_sent OWNER TO owner; ALTER TABLE oncelog_outbox_state OWNER TO owner;
		INSERT INTO oncelog_outbox_state DEFAULT VALUES;
		INSERT INTO oncelog_outbox (topic, "timestamp", payload, error) VALUES ('account', 'infinity', '{}', 'set aside')`)
	stop := b.write(3)
	b.database.Await("t", `SELECT count(*) > 200 FROM oncelog_outbox`)
	// A relay of that version left such rows after it had sent them, and a restore had lost them.
	b.database.Query(`WITH sent AS (DELETE FROM oncelog_outbox WHERE error IS NULL RETURNING *)
		INSERT INTO oncelog_outbox_sent (id, topic, event_id, "timestamp", source, payload)
		SELECT id, topic, event_id, "timestamp", source, payload FROM sent ORDER BY id`)
	b.database.Await("t", `SELECT count(*) > 20 FROM oncelog_outbox`)

	b.database.Pipe([]byte(b.run("relay", "schema", "--upgrade")), "psql", "-v", "ON_ERROR_STOP=1")
	require.Equal(t, "set aside", b.database.Query(`SELECT error FROM oncelog_outbox WHERE id = 1`))
	b.database.Query(`DELETE FROM oncelog_outbox WHERE id = 1`)
	b.startRelay("--from=" + b.database.URL("relay"))
	b.awaitMore(200)
	stop()
	require.Equal(t, b.committed(), b.logged())

	fresh := postgrestest.New(t)
	fresh.Query(`CREATE USER owner; GRANT CREATE ON SCHEMA public TO owner; SET ROLE owner;` + b.run("relay", "schema"))
	fresh.Query(rights)
	b.database.Query(`DROP TABLE account`)
	require.Equal(t, schemaOf(fresh), schemaOf(b.database))
}

// schemaOf returns a database's schema and privileges, without the random key that pg_dump adds.
func schemaOf(s *postgrestest.Server) string {
	return regexp.MustCompile(`\\(un)?restrict .*`).ReplaceAllString(string(s.Dump("--schema-only")), "")
}

// The tables stay the same, so a relay of the last release keeps working.
func TestTheLastReleasesTriggerIsReplacedWhileWritersRun(t *testing.T) {
	t.Parallel()
	b := newBankWithoutOutbox(t, cluster.Options{Nodes: 1})
	earlier := func(args ...string) *exec.Cmd {
		cmd := b.command(args...)
		cmd.Path = releases.Last.Build(t)
		return cmd
	}
	schema, err := earlier("relay", "schema").Output()
	require.NoError(t, err)
	b.database.Query(string(schema))
	status := func() string {
		cmd := b.command("relay", "status", "--from", b.url)
		cmd.Stderr = nil
		said, err := cmd.CombinedOutput()
		require.NoError(t, err, "%s", said)
		return string(said)
	}
	require.Contains(t, status(), "\n  oncelog relay schema --upgrade\n")

	relay := earlier("relay", "--from", b.url)
	require.NoError(t, relay.Start())
	t.Cleanup(func() { _ = relay.Wait() }) // The test's context kills it.
	stop := b.write(3)
	b.awaitMore(50)
	b.database.Query(b.run("relay", "schema", "--upgrade"))
	b.awaitMore(100)
	stop()
	require.Equal(t, b.committed(), b.logged())
	require.NotContains(t, status(), "upgrade")

	fresh := postgrestest.New(t)
	fresh.Query(b.run("relay", "schema"))
	b.database.Query(`DROP TABLE account`)
	require.Equal(t, schemaOf(fresh), schemaOf(b.database))
}
