//go:build long && unix

package scenarios

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/launch"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/sleep"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
	"github.com/oncelog/oncelog/internal/testkit/postgrestest"
)

// bank is a database whose transactions change accounts, and insert an event for each change.
type bank struct {
	*testing.T
	database *postgrestest.Server
	// url is what the writers and the relays connect to.
	url   string
	nodes *cluster.Cluster
	seed  uint64
	// locksFirst keeps the writers from inserting an event before they have locked its account.
	locksFirst bool
}

func newBank(t *testing.T, o cluster.Options) *bank {
	b := newBankWithoutOutbox(t, o)
	b.database.Query(b.run("relay", "schema"))
	return b
}

func newBankWithoutOutbox(t *testing.T, o cluster.Options) *bank {
	b := &bank{T: t, database: postgrestest.New(t), nodes: rig.Start(t, nodetest.Program(t), o), seed: rig.Seed(t)}
	b.url = b.database.URL("postgres")
	b.database.Query(`CREATE TABLE account AS SELECT id, '{}'::int[] AS changes FROM generate_series(0, 19) AS id`)
	return b
}

func (b *bank) command(args ...string) *exec.Cmd {
	cmd := exec.CommandContext(b.Context(), nodetest.Program(b), args...)
	cmd.Env = append(launch.Environment(), "ONCELOG_TARGETS="+strings.Join(b.nodes.Targets(), ","))
	if secret := rig.Spec(b.nodes.Nodes()[0]).Security.SecretFile; secret != "" {
		cmd.Env = append(cmd.Env, "ONCELOG_CLUSTER_SECRET_FILE="+secret)
	}
	cmd.Stderr = b.Output()
	return cmd
}

// run runs a command, and returns its output.
func (b *bank) run(args ...string) string {
	b.Helper()
	output, err := b.command(args...).Output()
	require.NoError(b, err, args)
	return string(output)
}

// program is a command that must keep running until it's killed.
type program struct {
	*exec.Cmd
	kill func()
}

func (b *bank) start(args ...string) program {
	b.Helper()
	cmd := b.command(args...)
	require.NoError(b, cmd.Start())
	kill := sync.OnceFunc(func() {
		_ = cmd.Process.Kill() // The test's context may have done that.
		_ = cmd.Wait()
		require.Equal(b, syscall.SIGKILL, cmd.ProcessState.Sys().(syscall.WaitStatus).Signal(), "%v has ended on its own", args)
	})
	b.Cleanup(kill)
	return program{cmd, kill}
}

func (b *bank) startRelay(flags ...string) program {
	return b.start(append([]string{"relay", "--from", b.url}, flags...)...)
}

// write runs concurrent transactions until stop is called. Some of them commit late, some roll back, and some insert
// their events before they lock the account.
func (b *bank) write(writers int) (stop func()) {
	ctx, cancel := context.WithCancel(b.Context())
	var running sync.WaitGroup
	for i := range writers {
		random := rand.New(rand.NewPCG(b.seed, uint64(i)))
		running.Go(func() {
			for sleep.For(ctx, 20*time.Millisecond) {
				conn, err := pgconn.Connect(ctx, b.url)
				if err != nil {
					continue
				}
				// A transaction isn't canceled, so none is left that could commit after stop.
				for err == nil && sleep.For(ctx, 5*time.Millisecond) {
					err = conn.Exec(b.Context(), randomTransaction(random, b.locksFirst)).Close()
				}
				_ = conn.Close(b.Context())
			}
		})
	}
	stop = sync.OnceFunc(func() {
		cancel()
		running.Wait()
	})
	b.Cleanup(stop)
	return stop
}

func randomTransaction(random *rand.Rand, locksFirst bool) string {
	end := "COMMIT"
	if random.IntN(8) == 0 {
		end = "ROLLBACK"
	}
	account := random.IntN(20)
	var inserts, updates, pause string
	for range 1 + random.IntN(3) {
		change := random.Int32()
		inserts += fmt.Sprintf(`INSERT INTO oncelog_outbox (topic, payload) VALUES ('account', '{"id": %d, "change": %d, "end": "%s"}');`, account, change, end)
		updates += fmt.Sprintf(`UPDATE account SET changes = changes || %d WHERE id = %d;`, change, account)
	}
	if random.IntN(10) == 0 {
		pause = fmt.Sprintf("SELECT pg_sleep(%f);", random.Float64()/4)
	}
	if locksFirst || random.IntN(2) == 0 {
		return "BEGIN;" + updates + inserts + pause + end
	}
	return "BEGIN;" + inserts + pause + updates + end
}

// awaitMore waits until the relays have sent more rows.
func (b *bank) awaitMore(rows int) {
	b.Helper()
	const count = `(SELECT count(*) FROM oncelog_outbox_sent)`
	b.database.Await("t", fmt.Sprintf(`SELECT %s >= %s + %d`, count, b.database.Query(`SELECT `+count), rows))
}

func (b *bank) awaitEmpty() {
	b.Helper()
	b.database.Await("0", `SELECT (SELECT count(*) FROM oncelog_outbox) + (SELECT count(*) FROM oncelog_outbox_sent WHERE lost < 0)`)
}

// logged waits until the relays have caught up with the log, and returns each account's changes in the log's order.
func (b *bank) logged() map[int][]int {
	b.Helper()
	log, err := b.nodes.Client()
	require.NoError(b, err)
	defer log.Close()
	totals, err := log.Aggregate(b.Context(), oncelog.Aggregation{}, oncelog.Linearizable)
	require.NoError(b, err)
	b.database.Await(totals.Log, `SELECT log FROM oncelog_outbox_state`)
	b.awaitEmpty()
	changes := make(map[int][]int)
	for e, err := range log.Events(b.Context(), oncelog.Query{}, oncelog.Linearizable) {
		require.NoError(b, err)
		var change struct {
			ID, Change int
			End        string
		}
		require.NoError(b, json.Unmarshal(e.Payload, &change))
		require.Equal(b, "COMMIT", change.End)
		changes[change.ID] = append(changes[change.ID], change.Change)
	}
	return changes
}

// committed returns each account's changes in the order of their commits.
func (b *bank) committed() (changes map[int][]int) {
	require.NoError(b, json.Unmarshal([]byte(b.database.Query(`SELECT json_object_agg(id, changes) FROM account WHERE changes <> '{}'`)), &changes))
	return changes
}
