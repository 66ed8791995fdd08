//go:build long

package acceptance

import (
	"crypto/rand"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/httpapi/client"
)

// restorable is an outbox whose first three rows are in a backup. Its relays use the front.
type restorable struct {
	*outboxDB
	*front
	original, backup string
}

func newRestorable(t *testing.T, flags ...string) (*restorable, *backgroundCommand) {
	r := &restorable{outboxDB: newOutboxDB(t), backup: filepath.Join(t.TempDir(), "backup")}
	r.original, _ = startNode(t)
	r.front = newFront(t, r.original)
	relay := r.relay(r.front.URL, flags...)
	r.insert(1, 3)
	r.awaitSent()
	good(t, "", "backup", "save", r.backup, "--timeout=1m", "--targets="+r.original)
	return r, relay
}

// restore starts a node from the backup, and returns its URL. It gets a name of its own, so that no log is fenced.
func (r *restorable) restore() string {
	t := r.front.t
	dir := filepath.Join(t.TempDir(), "n1")
	good(t, "", "backup", "restore", r.backup, "--data-dir", dir)
	url := startCommand(t, append(serveArgs(dir), "--cluster-name="+strings.ToLower(rand.Text()))...).err.Find(t, `serves (http://[0-9.:]+);`)
	await(t, cli.ExitGood, ``, "stats", "--targets="+url)
	return url
}

// requireLog waits until the relays have caught up with a node's log, and requires its event_ids.
func (r *restorable) requireLog(url, want string) {
	t := r.front.t
	t.Helper()
	log, err := client.New([]string{url})
	require.NoError(t, err)
	defer log.Close()
	status, err := log.Cluster(t.Context())
	require.NoError(t, err)
	r.Await(status.ID, `SELECT log FROM oncelog_outbox_state`)
	r.awaitSent()
	require.Equal(t, want, eventIDs(t, log))
}

func TestAWaitingBatchDoesNotOvertakeTheLostRows(t *testing.T) {
	t.Parallel()
	r, relay := newRestorable(t)
	r.insert(4, 6)
	r.awaitSent()
	restored := r.restore()
	r.handle(func(w http.ResponseWriter, _ *http.Request, _ http.Handler) {
		r.passAll()
		r.point(restored)
		w.WriteHeader(http.StatusServiceUnavailable)
	})
	r.insert(7, 8)
	r.requireLog(restored, "1 2 3 4 5 6 7 8")
	relay.err.Find(t, `the log was restored or recovered, and is now \S+; resending the rows from after position 3\n(.*\n)*finished resending`)
}

// A pending request has reached the old log, while the next batch is already read.
func TestABacklogDoesNotOvertakeItsOwnLostBatch(t *testing.T) {
	t.Parallel()
	r, _ := newRestorable(t)
	restored := r.restore()
	stored, release := r.holdResponse()
	r.insert(4, 35_000)
	<-stored
	r.point(restored)
	release()
	r.requireLog(restored, numbers(35_000))
}

func TestLostRowsAreResentInTheOrderOfTheLog(t *testing.T) {
	t.Parallel()
	r, _ := newRestorable(t)
	good(t, "", "publish", "--topic=order", "--event-id=direct", "{}", "--timeout=1m", "--targets="+r.original)
	r.insert(4, 5)
	r.awaitSent()
	r.Query(`INSERT INTO oncelog_outbox (topic, event_id, payload) VALUES ('order', 'direct', '{}')`)
	r.awaitSent()
	restored := r.restore()
	r.point(restored)
	r.requireLog(restored, "1 2 3 direct 4 5")
}

func TestAResendKeepsUsageThatTheRestoredBalanceCannotCount(t *testing.T) {
	t.Parallel()
	r, _ := newRestorable(t)
	const insertOdd = `INSERT INTO oncelog_outbox (topic, event_id, payload) VALUES ('order', '%s', '{"customer":"acme","usd":"2,50"}')`
	r.Query(fmt.Sprintf(insertOdd, "odd"))
	r.awaitSent()
	restored := r.restore()
	good(t, "", "meter", "create", "wallet", "-t=order", "--sum=usd", "--by=customer", "--grants=grant", "--yes", "--targets="+restored)
	r.point(restored)
	r.requireLog(restored, "1 2 3 odd")

	r.Query(fmt.Sprintf(insertOdd, "new"))
	r.Await("new", `SELECT string_agg(event_id, ' ') FROM oncelog_outbox WHERE error IS NOT NULL`)
}

func TestABackupOfLastWeekLosesNoRow(t *testing.T) {
	t.Parallel()
	r, _ := newRestorable(t)
	r.insert(4, 5)
	r.awaitSent()
	r.Query(`UPDATE oncelog_outbox_sent SET sent_at = now() - interval '1 day' * CASE position WHEN 1 THEN 8.01 ELSE 7.9 END`)
	r.Await("0", `SELECT count(*) FROM oncelog_outbox_sent WHERE position = 1`)
	restored := r.restore()
	r.point(restored)
	r.requireLog(restored, "1 2 3 4 5")
}

// One relay gets its receipts from the old log after another has switched to the restored log.
func TestALateRelayRecordsNoOldPositions(t *testing.T) {
	t.Parallel()
	r, late := newRestorable(t)
	restored := r.restore()
	stored, release := r.holdResponse()
	r.insert(4, 5)
	<-stored
	r.point(restored)
	// The other relay needs no lock to switch, and never gets a batch through.
	stuck := newFront(t, restored)
	stuck.handle(func(w http.ResponseWriter, _ *http.Request, _ http.Handler) { w.WriteHeader(http.StatusBadGateway) })
	r.relay(stuck.URL).err.Find(t, `the log was restored`)
	good(t, "", "publish", "--topic=order", "--event-id=other", "{}", "--targets="+restored)
	good(t, "", "publish", "--topic=order", "--event-id=another", "{}", "--targets="+restored)
	release()
	r.requireLog(restored, "1 2 3 other another 4 5")
	require.Equal(t, cli.ExitGood, late.end())
}

func TestARelayDoesNotGuessAboutAnotherLog(t *testing.T) {
	t.Parallel()
	r, relay := newRestorable(t)
	r.insert(4, 5)
	r.awaitSent()
	restored := r.restore()
	r.point(restored)
	r.insert(6, 7)
	r.requireLog(restored, "1 2 3 4 5 6 7")

	// The restore is called off. The old log still has the event of the row that expires.
	r.Query(`UPDATE oncelog_outbox_sent SET sent_at = now() - interval '9 days' WHERE position = 1`)
	r.Await("2", `SELECT min(position) FROM oncelog_outbox_sent`)
	r.point(r.original)
	r.insert(8, 8)
	relay.err.Find(t, `Either --targets is wrong, or a restore was called off, repeated.*once with --new-log`)
	require.Equal(t, cli.ExitFailed, relay.end())
	again := r.relay(r.front.URL, "--new-log")
	r.requireLog(r.original, "1 2 3 4 5 6 7 8")
	again.err.Find(t, `finished resending`)
	require.NotContains(t, again.err.String(), "lost")

	// The flag only applies to the start.
	unrelated, log := startNode(t)
	r.point(unrelated)
	again.err.Find(t, `Either --targets is wrong`)
	require.Empty(t, allEvents(t, log))
	r.relay(r.original, "--new-log").err.Find(t, `--new-log resends nothing`)
}

func TestLostRowsThatCannotBeResent(t *testing.T) {
	t.Parallel()
	r, relay := newRestorable(t)
	r.insert(4, 9)
	r.awaitSent()
	r.Query(`UPDATE oncelog_outbox_sent SET sent_at = now() - interval '9 days' WHERE position <= 5`)
	r.Await("6", `SELECT min(position) FROM oncelog_outbox_sent`)
	// PostgreSQL can't look into these payloads without help.
	r.Query(`UPDATE oncelog_outbox_sent SET payload = '{"note": "\u0000 \ud800 \ud83d\ude00 \\u0000", "customer": "acme"}' WHERE position = 8`)
	r.Query(`UPDATE oncelog_outbox_sent SET payload = '{"customer": "other\u0000"}' WHERE position = 9`)
	r.Query(guideBlock(t, "sql", "DELETE FROM"))
	require.Equal(t, cli.ExitGood, relay.end())

	// The other rows are due too, but the relay must check the log before it deletes them.
	r.Query(`UPDATE oncelog_outbox_sent SET sent_at = now() - interval '9 days'`)
	restored := r.restore()
	good(t, "", "publish", "--topic=order", "--event-id=7", `{"n":"other"}`, "--targets="+restored)
	relay = r.relay(restored)
	r.requireLog(restored, "1 2 3 7 6 9")
	relay.err.Find(t, `warning: the log has lost events whose rows have already expired, between positions 4 and 5`)
	require.Regexp(t, `^7 conflict: `, r.Query(`SELECT event_id, error FROM oncelog_outbox`))
}

// The second restore comes while the relay is resending more rows than fit into a batch or a step.
func TestARestoreDuringAResend(t *testing.T) {
	t.Parallel()
	const rows = 25_000
	r, _ := newRestorable(t)
	r.insert(4, rows)
	r.awaitSent()
	first := r.restore()
	paused := make(chan struct{})
	pause := sync.OnceFunc(func() { close(paused) })
	r.handle(func(w http.ResponseWriter, request *http.Request, next http.Handler) {
		if r.Query(`SELECT count(*) > 3 FROM oncelog_outbox_sent WHERE lost = 0`) == "t" {
			pause()
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		next.ServeHTTP(w, request)
	})
	r.backup += "2"
	good(t, "", "backup", "save", r.backup, "--timeout=1m", "--targets="+first)
	r.point(first)
	<-paused
	require.Regexp(t, `That includes [\d,]+ rows to resend`, do(t, "", "relay", "status", r.from()).out)
	r.insert(rows+1, rows+1)
	second := r.restore()
	r.point(second)
	r.passAll()
	r.requireLog(second, numbers(rows+1))
}

func TestRetentionDoesNotDisturbARelay(t *testing.T) {
	t.Parallel()
	r, _ := newRestorable(t)
	run := func(line string) { good(t, "", strings.Fields(line+" --timeout=1m --targets="+r.original)...) }
	r.insert(4, 5)
	r.awaitSent()
	run("publish --topic order --event-id other {}")
	run("retention set order --max-events 1 --yes")
	await(t, cli.ExitFailed, `retention`, "get", "5", "--targets="+r.original)
	r.insert(6, 6)
	r.awaitSent()
	restored := r.restore()
	r.point(restored)
	r.requireLog(restored, "1 2 3 4 5 6")
}
