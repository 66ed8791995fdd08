//go:build long && unix

package scenarios

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/launch"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
	"github.com/oncelog/oncelog/internal/testkit/postgrestest"
	"github.com/oncelog/oncelog/node/backup"
)

// example is the directory with the tables and the statement that count payments.
const example = "../../../docs/examples/balances/"

// shop is a database, and the workers that write payments into it.
type shop struct {
	*testing.T
	database *postgrestest.Server
	// url is what the workers connect to.
	url     string
	program string
	nodes   *cluster.Cluster
	log     *client.Client
	workers []*exec.Cmd
	random  *rand.Rand

	payments []oncelog.Event
	// balances has the correct balance of each account, in cents.
	balances map[string]int
}

// newShop starts a database with the tables of the example, and a cluster.
func newShop(t *testing.T) *shop {
	seed := rig.Seed(t)
	t.Logf("seed %d", seed)
	s := &shop{
		T: t, database: postgrestest.New(t), program: nodetest.Program(t), nodes: rig.Processes(t),
		workers: make([]*exec.Cmd, 4), random: rand.New(rand.NewPCG(seed, 0)), balances: make(map[string]int),
	}
	s.url = s.database.URL("postgres")
	schema, err := os.ReadFile(example + "schema.sql")
	require.NoError(t, err)
	s.database.Query(string(schema))
	return s
}

// finish waits until all payments are done, checks the database, and stops the workers.
func (s *shop) finish() {
	s.Helper()
	s.await(len(s.payments))
	for _, consumer := range []string{"balances", "warehouse"} {
		require.Eventually(s, func() bool {
			c, err := s.log.ConsumerState(s.Context(), consumer)
			return err == nil && c.Lag == 0 && c.Dead == 0
		}, 5*time.Minute, 50*time.Millisecond, consumer)
	}
	s.check()
	for _, w := range s.workers {
		// A worker that was restarted a moment ago may not handle signals yet.
		require.Eventually(s, w.Stderr.(*workerOutput).started.Load, rig.Patience, 10*time.Millisecond)
		require.NoError(s, w.Process.Signal(os.Interrupt))
		require.NoError(s, w.Wait())
	}
}

// query returns the rows of a query.
func (s *shop) query(sql string) []string {
	s.Helper()
	return strings.Split(s.database.Query(sql), "\n")
}

// open starts the workers of the cluster.
func (s *shop) open() {
	s.Helper()
	var err error
	s.log, err = s.nodes.Client()
	require.NoError(s, err)
	s.Cleanup(s.log.Close)
	for i := range s.workers {
		s.start(i)
	}
}

// start starts a worker. Half of the workers update the table of events, and the other half update
// the balances.
func (s *shop) start(i int) {
	s.Helper()
	args := []string{"consume", "warehouse", "--lease", "2s", "--timeout", "2m", "--to", s.url}
	if i%2 == 0 {
		args[1] = "balances"
		args = append(args, "--key", "/payload/account", "--sql", "@"+example+"balances.sql")
	}
	s.workers[i] = exec.CommandContext(s.Context(), s.program, args...)
	s.workers[i].Env = append(launch.Environment(), "ONCELOG_TARGETS="+strings.Join(s.nodes.Targets(), ","))
	s.workers[i].Stderr = &workerOutput{Writer: s.Output()}
	require.NoError(s, s.workers[i].Start())
}

// workerOutput passes on what a worker says, and notices when it has its consumer, or moves it back.
type workerOutput struct {
	io.Writer
	started, wentBack atomic.Bool
}

func (o *workerOutput) Write(p []byte) (int, error) {
	if bytes.Contains(p, []byte("press Ctrl-C to stop")) {
		o.started.Store(true)
	}
	if bytes.Contains(p, []byte("goes back to event")) {
		o.wentBack.Store(true)
	}
	return o.Writer.Write(p)
}

// kill kills a worker and starts another one.
func (s *shop) kill(i int) {
	s.Helper()
	require.NoError(s, s.workers[i].Process.Kill())
	require.ErrorContains(s, s.workers[i].Wait(), "signal: killed")
	s.start(i)
}

// pay publishes payments until there are n.
func (s *shop) pay(n int) {
	s.Helper()
	const accounts = 40
	published := len(s.payments)
	for i := published; i < n; i++ {
		account, cents := fmt.Sprint("account-", s.random.IntN(accounts)), s.random.IntN(10_000)-1000
		s.balances[account] += cents
		s.payments = append(s.payments, oncelog.Event{
			Topic: "payment", EventID: fmt.Sprint("payment-", i), Source: "shop", Timestamp: time.Unix(int64(i), 0),
			Payload: fmt.Appendf(nil, `{"account":%q,"amount":%d}`, account, cents),
		})
	}
	s.publish(s.payments[published:])
}

func (s *shop) publish(events []oncelog.Event) {
	s.Helper()
	const batch = 500
	for len(events) > 0 {
		n := min(batch, len(events))
		_, err := s.log.PublishBatch(s.Context(), events[:n])
		require.NoError(s, err)
		events = events[n:]
	}
}

// await waits until the table of events and the balances have at least n payments.
func (s *shop) await(n int) {
	s.Helper()
	for _, table := range []string{"oncelog_events", "oncelog_effects"} {
		s.database.Await("t", fmt.Sprintf(`SELECT count(*) >= %d FROM %s`, n, table))
	}
}

// restore creates a backup and publishes more payments. When at least half of them are in the
// database, it kills the cluster and its workers. A new cluster starts from the backup, and the
// publishers resend everything that came after it.
func (s *shop) restore(more int) {
	s.Helper()
	path := filepath.Join(s.TempDir(), "events.backup")
	content, _, err := s.log.Backup(s.Context(), oncelog.Linearizable)
	require.NoError(s, err)
	info, _, err := backup.Save(s.Context(), path, content)
	require.NoError(s, err)
	require.NoError(s, content.Close())
	before := len(s.payments)
	s.pay(before + more)
	s.await(before + more/2)
	require.NoError(s, s.nodes.Kill())
	s.nodes = restore(s.T, path, info)
	for _, w := range s.workers {
		require.NoError(s, w.Process.Kill())
		require.ErrorContains(s, w.Wait(), "signal: killed")
	}
	s.open()
	s.publish(s.payments[before:])
	s.Logf("restored a backup with %d of %d payments", info.Events, len(s.payments))
}

// check compares the database with what was published and with the log.
func (s *shop) check() {
	s.Helper()
	var balances, events []string
	for account, cents := range s.balances {
		balances = append(balances, fmt.Sprint(account, " ", cents))
	}
	require.ElementsMatch(s, balances, s.query(`SELECT account || ' ' || amount FROM balance`))
	for e, err := range s.log.Events(s.Context(), oncelog.Query{}, oncelog.Linearizable) {
		require.NoError(s, err)
		events = append(events, fmt.Sprint(e.ID, " ", e.EventID))
	}
	require.Len(s, events, len(s.payments))
	require.Equal(s, events, s.query(`SELECT id || ' ' || event_id FROM oncelog_events ORDER BY id`))
	s.Logf("%d payments, %d accounts: each balance is right, and the table has each event once, at its position in the log", len(events), len(balances))
}
