//go:build long && unix

package scenarios

import (
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/testkit/postgrestest"
)

// Three relays send the rows of concurrent writers, while relays, leaders and PostgreSQL are killed and frozen. The log must have
// exactly the committed rows, each account's in order, and a worker must apply each once to a second database.
func TestTheLogHasExactlyTheCommittedRows(t *testing.T) {
	t.Parallel()
	for name, prepare := range map[string]func(*bank){
		"directly":         func(*bank) {},
		"behind PgBouncer": func(b *bank) { b.url = b.database.Pooler(8).URL("postgres") },
		"without the lock": func(b *bank) {
			b.database.Query(`CREATE FUNCTION pg_try_advisory_xact_lock(int, int) RETURNS boolean LANGUAGE sql AS 'SELECT true';
				ALTER ROLE postgres SET search_path = public, pg_catalog`)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := newBank(t, cluster.Options{})
			prepare(b)
			second := postgrestest.New(t)
			second.Query(`CREATE TABLE applied (n serial, account int, change int)`)
			b.start("consume", "copy", "--key=/payload/id", "--lease=2s", "--timeout=2m", "--to", second.URL("postgres"),
				"--sql", `INSERT INTO applied (account, change) VALUES ((@payload->>'id')::int, (@payload->>'change')::int)`)

			stop := b.write(5)
			b.breakEverything(rig.NumberFromEnv(t, "ONCELOG_RELAY_ROUNDS", 1))
			stop()
			require.Equal(t, b.committed(), b.logged())
			second.Await(b.database.Query(`SELECT id, changes FROM account WHERE changes <> '{}' ORDER BY id`),
				`SELECT account, array_agg(change ORDER BY n) FROM applied GROUP BY account ORDER BY account`)
			t.Logf("%s rows", b.database.Query(`SELECT sum(cardinality(changes)) FROM account`))
		})
	}
}

// breakEverything starts relays, and causes each fault once per round. Rows must flow again after each.
func (b *bank) breakEverything(rounds int) {
	random := rand.New(rand.NewPCG(b.seed, 100))
	relays := []program{b.startRelay(), b.startRelay(), b.startRelay()}
	freeze := func(pids ...int) {
		for _, pid := range pids {
			_ = syscall.Kill(pid, syscall.SIGSTOP) // One of PostgreSQL's processes may have ended.
		}
		time.Sleep(rig.Between(random, 200*time.Millisecond, 1500*time.Millisecond))
		for _, pid := range pids {
			_ = syscall.Kill(pid, syscall.SIGCONT)
		}
	}
	faults := []func(){
		func() {
			for i := range relays {
				relays[i].kill()
				relays[i] = b.startRelay()
				b.awaitMore(20)
			}
		},
		func() {
			for _, relay := range relays {
				freeze(relay.Process.Pid)
			}
		},
		func() {
			leader := rig.Leader(b.T, b.nodes)
			require.NoError(b, leader.Kill())
			b.awaitMore(20)
			require.NoError(b, leader.Start())
			require.NoError(b, b.nodes.WaitReady(b.Context()))
		},
		func() {
			leader := rig.Leader(b.T, b.nodes)
			require.NoError(b, leader.Pause())
			b.awaitMore(100)
			require.NoError(b, leader.Continue())
		},
		func() {
			b.database.Kill()
			b.database.Start()
		},
		func() { freeze(b.serverProcesses()...) },
	}
	for range rounds {
		for _, i := range random.Perm(len(faults)) {
			b.awaitMore(100)
			faults[i]()
		}
	}
	b.awaitMore(100)
}

// serverProcesses returns the ids of the database's processes.
func (b *bank) serverProcesses() (pids []int) {
	file, err := os.ReadFile(filepath.Join(b.database.Host(), "data", "postmaster.pid"))
	require.NoError(b, err)
	first, _, _ := strings.Cut(string(file), "\n")
	for text := range strings.FieldsSeq(first + " " + b.database.Query(`SELECT pid FROM pg_stat_activity WHERE pid <> pg_backend_pid()`)) {
		pid, err := strconv.Atoi(text)
		require.NoError(b, err)
		pids = append(pids, pid)
	}
	return pids
}
