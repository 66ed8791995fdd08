//go:build long && unix

package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/testkit/postgrestest"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// paymentsVariable sets how many payments the test makes at least. 100000 take six minutes.
const paymentsVariable = "ONCELOG_PAYMENTS"

// journal records each change of a balance, and each payment that came. The changes of an account
// are in their order, since its row is locked.
const journal = `
	CREATE TABLE journal (n bigserial, account text, amount bigint);
	CREATE FUNCTION record() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
		INSERT INTO journal (account, amount) VALUES (new.account, new.amount - coalesce(old.amount, 0));
		RETURN NULL;
	END $$;
	CREATE TRIGGER record AFTER INSERT OR UPDATE ON balance FOR EACH ROW EXECUTE FUNCTION record();

	CREATE TABLE arrival (event_id text, copy text);
	CREATE FUNCTION arrive() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
		INSERT INTO arrival VALUES (new.event_id, current_setting('application_name'));
		RETURN new;
	END $$;
	CREATE TRIGGER arrive BEFORE INSERT ON oncelog_effects FOR EACH ROW EXECUTE FUNCTION arrive()`

// Three copies of the program share the payments and a pooler. Again and again, one is killed in the
// middle of its work, one hangs until others have its lanes and then resumes, and the leader of the
// log is killed. Each payment counts once, and those of an account in their order.
func TestBalances(t *testing.T) {
	testenv.Slow(t)
	rounds, least, pause := 1, 0, time.Duration(0)
	if text := os.Getenv(paymentsVariable); text != "" {
		var err error
		least, err = strconv.Atoi(text)
		require.NoError(t, err, paymentsVariable)
		rounds, pause = 5, time.Minute
	}
	server := postgrestest.New(t)
	database, pooler := server.Database, server.Pooler(100)
	ctx, cancel := context.WithTimeout(t.Context(), time.Duration(rounds)*5*time.Minute)
	defer cancel()
	db, err := pgx.Connect(ctx, database)
	require.NoError(t, err)
	defer func() { require.NoError(t, db.Close(context.WithoutCancel(ctx))) }()
	schema, err := os.ReadFile("schema.sql")
	require.NoError(t, err)
	_, err = db.Exec(ctx, string(schema)+journal)
	require.NoError(t, err)
	programs := t.TempDir()
	out, err := exec.CommandContext(ctx, "go", "build", "-pgo=off", "-ldflags=-s -w", "-o", programs, ".", "../../../cmd/oncelog").CombinedOutput()
	require.NoError(t, err, "%s", out)
	nodes, err := cluster.StartProcesses(ctx, filepath.Join(programs, "oncelog"), cluster.Options{Timeout: 2 * time.Minute, Dir: t.TempDir()})
	require.NoError(t, err)
	defer func() { require.NoError(t, nodes.Close()) }()
	log, err := nodes.Client()
	require.NoError(t, err)
	defer log.Close()
	// The program leaves the lease as it is.
	_, err = log.Consumer(ctx, "balances", oncelog.ConsumerSettings{Topics: []string{"payment"}, Key: "/payload/account", Lease: 2 * time.Second})
	require.NoError(t, err)

	started := 0
	start := func() *exec.Cmd {
		t.Helper()
		c := exec.CommandContext(ctx, filepath.Join(programs, "balances"), append([]string{pooler.URL("postgres")}, nodes.Targets()...)...)
		started++
		c.Env = append(os.Environ(), fmt.Sprint("PGAPPNAME=copy-", started))
		c.Stderr = t.Output()
		require.NoError(t, c.Start())
		return c
	}
	w := &work{t: t, log: log, db: db, paid: make(map[string][]int64)}
	copies := []*exec.Cmd{start(), start(), start()}
	for round := 0; round < rounds || w.cameAgain(ctx) == 0; round++ {
		dies, hangs := copies[round%len(copies)], copies[(round+1)%len(copies)]
		w.stop(ctx, dies)
		require.NoError(t, dies.Process.Kill())
		require.ErrorContains(t, dies.Wait(), "signal: killed")
		copies[round%len(copies)] = start()
		w.stop(ctx, hangs)
		leader, err := nodes.Leader(ctx)
		require.NoError(t, err)
		require.NoError(t, leader.Kill())
		begin := time.Now()
		w.payUntil(ctx, "others have taken over", func(c oncelog.Consumer) bool {
			return claimOf(c, dies).Claim+claimOf(c, hangs).Claim == 0 && time.Since(begin) >= pause && w.payments >= least*(round+1)/rounds
		})
		require.NoError(t, hangs.Process.Signal(syscall.SIGCONT))
		require.NoError(t, leader.Start())
	}
	testenv.Eventually(t, func() bool {
		c, err := log.ConsumerState(ctx, "balances")
		require.NoError(t, err)
		return c.Lag == 0
	}, time.Duration(rounds)*time.Minute, 10*time.Millisecond)
	for _, c := range copies {
		require.NoError(t, c.Process.Signal(os.Interrupt))
		require.NoError(t, c.Wait())
	}

	rows, err := db.Query(ctx, `SELECT account, array_agg(amount ORDER BY n) FROM journal GROUP BY account`)
	require.NoError(t, err)
	counted := make(map[string][]int64)
	var account string
	var amounts []int64
	_, err = pgx.ForEachRow(rows, []any{&account, &amounts}, func() error {
		counted[account] = slices.Clone(amounts)
		return nil
	})
	require.NoError(t, err)
	require.Len(t, counted, len(w.paid))
	for account, amounts := range w.paid {
		require.Equal(t, amounts, counted[account], account)
	}
	t.Logf("%d payments, each counted once; %d came again", w.payments, w.cameAgain(ctx))
}

// A payment that was added before is only done when the synchronous replica has it too.
func TestARetryWaitsForTheReplica(t *testing.T) {
	server := postgrestest.New(t)
	schema, err := os.ReadFile("schema.sql")
	require.NoError(t, err)
	server.Query(string(schema) + `INSERT INTO oncelog_effects VALUES ('balances', 'payment', 'P1')`)
	server.Set("synchronous_standby_names", "*")
	server.Kill() // The setting only takes effect some time after a reload.
	server.Start()
	db, err := pgxpool.New(t.Context(), server.Database)
	require.NoError(t, err)
	defer db.Close()
	var payment client.Delivery
	payment.Event = oncelog.Event{Topic: "payment", EventID: "P1", Payload: []byte(`{"account":"ada","amount":5}`)}
	added := make(chan error, 1)
	go func() { added <- add(t.Context(), db, payment) }()
	server.Await("1", `SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'`)
	server.Set("synchronous_standby_names", "")
	require.NoError(t, <-added)
	require.Empty(t, server.Query(`TABLE balance`))
}

func TestAnIncompletePaymentIsRejected(t *testing.T) {
	for _, payload := range []string{`{"amount":5}`, `{"account":"ada"}`, `{"account":"ada","amount":null}`} {
		var payment client.Delivery
		payment.Payload = []byte(payload)
		require.ErrorContains(t, add(t.Context(), nil, payment), "needs an account and an amount", payload)
	}
}

// work is what the copies have to do.
type work struct {
	t        *testing.T
	log      *client.Client
	db       *pgx.Conn
	payments int
	// paid has the amounts of each account in the order of the log.
	paid map[string][]int64
}

// payUntil publishes payments, so that there is always work, until the consumer is as it should be.
func (w *work) payUntil(ctx context.Context, what string, isGood func(oncelog.Consumer) bool) {
	w.t.Helper()
	const enough = 1000
	var last oncelog.Consumer
	for {
		c, err := w.log.ConsumerState(ctx, "balances")
		require.NoError(w.t, err, "until %s: %+v", what, last)
		last = c
		if isGood(c) {
			return
		}
		if c.Lag < enough {
			w.pay(ctx)
		}
	}
}

// pay publishes 100 payments, three in ten of them twice.
func (w *work) pay(ctx context.Context) {
	w.t.Helper()
	const batch, accounts = 100, 40
	var events []oncelog.Event
	for range batch {
		w.payments++
		n := w.payments
		account := fmt.Sprint("account-", n%accounts)
		e := oncelog.Event{
			Topic: "payment", EventID: fmt.Sprint("payment-", n), Source: "shop", Timestamp: time.Unix(int64(n), 0),
			Payload: fmt.Appendf(nil, `{"account":%q,"amount":%d}`, account, n),
		}
		w.paid[account] = append(w.paid[account], int64(n))
		events = append(events, e)
		if n%10 < 3 {
			events = append(events, e)
		}
	}
	_, err := w.log.PublishBatch(ctx, events)
	require.NoError(w.t, err)
}

// cameAgain returns how often a payment came that had come before. Without any, the test would show
// nothing.
func (w *work) cameAgain(ctx context.Context) (times int) {
	w.t.Helper()
	require.NoError(w.t, w.db.QueryRow(ctx, `SELECT count(*) - count(DISTINCT event_id) FROM arrival`).Scan(&times))
	return times
}

// stop stops a copy that has added some of its payments, and has not said so.
func (w *work) stop(ctx context.Context, c *exec.Cmd) {
	w.t.Helper()
	var own oncelog.ConsumerClaim
	name := strings.TrimPrefix(c.Env[len(c.Env)-1], "PGAPPNAME=")
	added := func() (n int) {
		require.NoError(w.t, w.db.QueryRow(ctx, `SELECT count(*) FROM arrival WHERE copy = $1`, name).Scan(&n))
		return n
	}
	for {
		w.payUntil(ctx, "the copy has payments", func(s oncelog.Consumer) bool {
			own = claimOf(s, c)
			return own.Claim > 0
		})
		before := added()
		w.payUntil(ctx, "it adds some", func(s oncelog.Consumer) bool { return added() > before || claimOf(s, c).Claim != own.Claim })
		require.NoError(w.t, c.Process.Signal(syscall.SIGSTOP))
		s, err := w.log.ConsumerState(ctx, "balances")
		require.NoError(w.t, err)
		if claimOf(s, c).Claim == own.Claim {
			return
		}
		require.NoError(w.t, c.Process.Signal(syscall.SIGCONT))
	}
}

// claimOf returns the claim of a copy, if it has one. Members have the process id in their names.
func claimOf(s oncelog.Consumer, c *exec.Cmd) oncelog.ConsumerClaim {
	for _, own := range s.Claims {
		if strings.Contains(own.Member, fmt.Sprintf(".%d.", c.Process.Pid)) {
			return own
		}
	}
	return oncelog.ConsumerClaim{}
}
