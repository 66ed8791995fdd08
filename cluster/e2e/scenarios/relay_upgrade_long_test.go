//go:build long && unix

package scenarios

import (
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/releases"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
	"github.com/oncelog/oncelog/internal/testkit/postgrestest"
)

// The tables of 0.13.0 have sent, lost, waiting and set-aside rows. They are upgraded next to writers, and next to a
// relay of that release.
func TestAnOutboxIsUpgradedWhileWritersRun(t *testing.T) {
	t.Parallel()
	earlier := releases.Last.Build(t)
	b := newBankWith(t, earlier, cluster.Options{Nodes: 1})
	b.locksFirst = true
	const rights = `CREATE USER app; CREATE USER relay;
		GRANT INSERT, SELECT (id) ON oncelog_outbox TO app;
		GRANT SELECT, INSERT, UPDATE, DELETE ON oncelog_outbox, oncelog_outbox_sent, oncelog_outbox_state TO relay;`
	b.database.Query(rights + `CREATE USER owner; GRANT CREATE ON SCHEMA public TO owner;
		ALTER TABLE oncelog_outbox OWNER TO owner; ALTER TABLE oncelog_outbox_sent OWNER TO owner; ALTER TABLE oncelog_outbox_state OWNER TO owner;
		INSERT INTO oncelog_outbox (topic, "timestamp", payload) VALUES ('account', 'infinity', '{}')`)
	asRelay := "--from=" + b.database.URL("relay")
	stop := b.write(3)
	relay := b.startRelay(asRelay)
	b.awaitMore(50)
	goBack := markInAFile(b, "")
	b.awaitMore(200)
	relay.kill()
	// That relay would resend the lost rows immediately, so this marks them as it does.
	goBack()
	b.database.Query(`UPDATE oncelog_outbox_sent SET position = NULL WHERE position > 25; UPDATE oncelog_outbox_state SET position = 25`)
	b.startRelay(asRelay, "--targets=http://127.0.0.1:1")
	b.database.Await("t", `SELECT count(*) > 20 FROM oncelog_outbox`)

	b.binary = nodetest.Program(t)
	b.database.Pipe([]byte(b.run("relay", "schema", "--upgrade")), "psql", "-v", "ON_ERROR_STOP=1")
	b.binary = earlier
	_, err := b.command("relay", "status", asRelay).Output()
	require.Error(t, err)
	b.binary = nodetest.Program(t)
	require.Equal(t, "t", b.database.Query(`SELECT error LIKE 'invalid: timestamp is infinite%' FROM oncelog_outbox WHERE id = 1`))
	b.database.Query(`DELETE FROM oncelog_outbox WHERE id = 1`)
	b.startRelay(asRelay)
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
