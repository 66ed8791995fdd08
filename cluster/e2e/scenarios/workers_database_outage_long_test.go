//go:build long && unix

package scenarios

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	pgx "github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
	"github.com/oncelog/oncelog/internal/testkit/postgrestest"
)

// outageVariable is how long the database is locked, and outageEventsVariable is the number of
// events.
const (
	outageVariable       = "ONCELOG_OUTAGE"
	outageEventsVariable = "ONCELOG_OUTAGE_EVENTS"
)

// countEvent counts an event once, as docs/consuming.md shows.
const countEvent = `WITH recorded AS (INSERT INTO oncelog_effects VALUES ($1, $2, $3) ON CONFLICT DO NOTHING RETURNING 1)
	INSERT INTO counted SELECT $1 FROM recorded`

// While a database is locked, every attempt of its workers fails. With default settings, every
// event must have its effect once afterwards, and none may be dead-lettered. This applies to a Go
// program, a command, and a webhook receiver.
func TestWorkersOutliveAnOutage(t *testing.T) {
	t.Parallel()
	outage, events := 20*time.Second, 200
	if text := os.Getenv(outageVariable); text != "" {
		var err error
		outage, err = time.ParseDuration(text)
		require.NoError(t, err, outageVariable)
		events, err = strconv.Atoi(os.Getenv(outageEventsVariable))
		require.NoError(t, err, outageEventsVariable)
	}
	program := nodetest.Program(t)
	database := postgrestest.Start(t)
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute+4*outage)
	defer cancel()
	db, err := pgxpool.New(ctx, database+" options='-c lock_timeout=200ms'")
	require.NoError(t, err)
	defer db.Close()
	_, err = db.Exec(ctx, `CREATE TABLE oncelog_effects (consumer text, topic text, event_id text, PRIMARY KEY (consumer, topic, event_id));
		CREATE TABLE counted (consumer text)`)
	require.NoError(t, err)
	c := rig.Start(t, program, cluster.Options{})
	log, err := c.Client()
	require.NoError(t, err)
	defer log.Close()

	consumers := []string{"go", "command", "webhook"}
	stopped := make(chan error, len(consumers))
	working, stop := context.WithCancel(ctx)
	defer stop()
	own, err := log.Consumer(ctx, "go", oncelog.ConsumerSettings{Topics: []string{"order"}})
	require.NoError(t, err)
	own.Warn = func(error) {}
	go func() {
		stopped <- own.Run(working, func(ctx context.Context, e client.Delivery) error {
			_, err := db.Exec(ctx, countEvent, "go", e.Topic, e.EventID)
			return err
		})
	}()
	receiver := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, err := db.Exec(r.Context(), countEvent, "webhook", "order", r.Header.Get("webhook-id")); err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
		}
	}))
	defer receiver.Close()
	consume := func(args ...string) {
		t.Helper()
		cmd := exec.CommandContext(ctx, program, append([]string{"consume", "--topic", "order", "--concurrency", "8"}, args...)...)
		cmd.Env = append(os.Environ(), "ONCELOG_TARGETS="+strings.Join(c.Targets(), ","))
		cmd.Stdout, cmd.Stderr = io.Discard, io.Discard
		require.NoError(t, cmd.Start())
		go func() {
			<-working.Done()
			_ = cmd.Process.Signal(syscall.SIGTERM)
		}()
		go func() { stopped <- cmd.Wait() }()
	}
	consume("webhook", "--to", receiver.URL)
	consume("command", "--", "sh", "-c", postgrestest.Psql(t)+` "$0 options='-c lock_timeout=200ms'" -qv ON_ERROR_STOP=1 -c "`+
		strings.NewReplacer("$1", "'command'", "$2", "'$ONCELOG_TOPIC'", "$3", "'$ONCELOG_EVENT_ID'").Replace(countEvent)+`"`, database)

	publish := func(from, to int) {
		t.Helper()
		batch := make([]oncelog.Event, 0, to-from)
		for n := from; n < to; n++ {
			batch = append(batch, oncelog.Event{Topic: "order", EventID: fmt.Sprint("order-", n), Source: "shop", Timestamp: time.Unix(1, 0), Payload: []byte("{}")})
		}
		_, err := log.PublishBatch(ctx, batch)
		require.NoError(t, err)
	}
	publish(0, events/4)
	counted := func(name string) (n int) {
		require.NoError(t, db.QueryRow(ctx, `SELECT count(*) FROM counted WHERE consumer = $1`, name).Scan(&n))
		return n
	}
	for _, name := range consumers {
		require.Eventually(t, func() bool { return counted(name) > 0 }, time.Minute, 10*time.Millisecond, name)
	}
	lock, err := pgx.Connect(ctx, database)
	require.NoError(t, err)
	defer func() { _ = lock.Close(ctx) }()
	tx, err := lock.Begin(ctx)
	require.NoError(t, err)
	_, err = tx.Exec(ctx, `LOCK TABLE oncelog_effects IN ACCESS EXCLUSIVE MODE`)
	require.NoError(t, err)
	begin := time.Now()
	publish(events/4, events)
	for _, name := range consumers { // so that it's an outage for each of them, and people can see that
		require.NoError(t, c.Await(ctx, "failing events", func(ctx context.Context) error {
			s, err := log.ConsumerState(ctx, name)
			if err == nil && (s.Failing == 0 || s.Failures[0].Reason == "") {
				err = fmt.Errorf("%+v", s)
			}
			return err
		}))
	}
	time.Sleep(outage - time.Since(begin))
	require.NoError(t, tx.Rollback(ctx))
	unlocked := time.Now()
	for _, name := range consumers {
		var s oncelog.Consumer
		for s.Name == "" || s.Lag > 0 {
			s, err = log.ConsumerState(ctx, name)
			require.NoError(t, err, "%+v", s)
			time.Sleep(50 * time.Millisecond)
		}
		t.Logf("%s: %d of %d events counted %s after an outage of %s, %d dead letters", name, counted(name), events,
			time.Since(unlocked).Round(time.Second), outage, s.Dead)
		require.Equal(t, events, counted(name), name)
		require.Zero(t, s.Dead, name)
	}
	stop()
	for range consumers {
		require.NoError(t, <-stopped)
	}
}
