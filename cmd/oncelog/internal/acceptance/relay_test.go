package acceptance

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus/testutil/promlint"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/testkit/postgrestest"
)

// outboxDB is a database with the tables of "oncelog relay schema".
type outboxDB struct {
	*postgrestest.Server
	t *testing.T
}

func newOutboxDB(t *testing.T) *outboxDB {
	db := &outboxDB{postgrestest.New(t), t}
	db.Query(good(t, "", "relay", "schema"))
	return db
}

func (db *outboxDB) from() string { return "--from=" + db.URL("postgres") }

// relay starts a relay. A later flag replaces an earlier one.
func (db *outboxDB) relay(target string, flags ...string) *backgroundCommand {
	return startCommand(db.t, append([]string{"relay", db.from(), "--timeout=10s", "--targets=" + target}, flags...)...)
}

// insert commits orders whose event_ids are the numbers from first to last.
func (db *outboxDB) insert(first, last int) {
	db.Query(fmt.Sprintf(`INSERT INTO oncelog_outbox (topic, event_id, payload)
		SELECT 'order', n, jsonb_build_object('n', n) FROM generate_series(%d, %d) AS n`, first, last))
}

// awaitSent waits until no row waits to be sent or resent.
func (db *outboxDB) awaitSent() {
	db.t.Helper()
	db.Await("0", `SELECT (SELECT count(*) FROM oncelog_outbox WHERE error IS NULL) + (SELECT count(*) FROM oncelog_outbox_sent WHERE lost < 0)`)
}

func allEvents(t *testing.T, log *client.Client) (all []oncelog.Record) {
	t.Helper()
	for r, err := range log.Events(t.Context(), oncelog.Query{}, oncelog.Linearizable) {
		require.NoError(t, err)
		all = append(all, r)
	}
	return all
}

// eventIDs returns the event_ids of a log, with spaces between them.
func eventIDs(t *testing.T, log *client.Client) string {
	t.Helper()
	var ids []string
	for _, e := range allEvents(t, log) {
		ids = append(ids, e.EventID)
	}
	return strings.Join(ids, " ")
}

func TestARelayPublishesTheCommittedRowsUnchanged(t *testing.T) {
	t.Parallel()
	db := newOutboxDB(t)
	url, log := startNode(t)
	db.Query(`ALTER ROLE postgres SET datestyle = 'German'; ALTER ROLE postgres SET timezone = 'Asia/Kathmandu';
		ALTER ROLE postgres SET default_transaction_isolation = 'serializable'`)
	db.Query(`BEGIN; INSERT INTO oncelog_outbox (topic, payload) VALUES ('order', '{"rolled": "back"}'); ROLLBACK`)
	db.Query(`INSERT INTO oncelog_outbox (topic, event_id, "timestamp", source, payload) VALUES ('größe', 'a "1", \', '1969-12-31 23:59:58.000001Z', 'till',
		'{"a": 123456789012345678901234567890.12345678901234567890, "b": "<é> 😀 \" , \n", "c": [1.10, {}]}')`)
	db.Query(`INSERT INTO oncelog_outbox (topic, payload) VALUES ('order', '{}'), ('order', '{}')`)
	db.Query(`INSERT INTO oncelog_outbox (topic, "timestamp", payload) VALUES ('order', 'infinity', '{}')`)
	require.Regexp(t, `^waiting +oldest +errors\n4 +\d+s +0\n$`, good(t, "", "relay", "status", db.from()))

	relay := db.relay(url, "--metrics-addr=127.0.0.1:0")
	relay.err.Find(t, `row \d+ is set aside: invalid: timestamp is infinite`)
	db.awaitSent()
	events := allEvents(t, log)
	require.Len(t, events, 3)
	first := events[0]
	require.Equal(t, `größe|a "1", \|1969-12-31 23:59:58.000001 +0000 UTC|till`, fmt.Sprint(first.Topic, "|", first.EventID, "|", first.Timestamp, "|", first.Source))
	require.Equal(t, `{"a":123456789012345678901234567890.12345678901234567890,"b":"<é> 😀 \" , \n","c":[1.10,{}]}`, string(first.Payload)) //nolint:testifylint // The bytes matter.
	require.Regexp(t, `^[0-9a-f-]{36} postgres$`, events[1].EventID+" "+events[1].Source)
	require.Equal(t, "1\n2\n3", db.Query(`SELECT position FROM oncelog_outbox_sent ORDER BY id`))

	status := do(t, "", "relay", "status", db.from())
	require.Equal(t, cli.ExitFailed, status.status)
	require.Regexp(t, `\n0 +- +1\n\nrow `+db.Query(`SELECT id FROM oncelog_outbox`)+`, topic "order", event_id "\S+"\ninvalid: timestamp is infinite; give the row`, status.out)

	res, err := http.Get(relay.err.Find(t, `serving metrics at (\S+)`))
	require.NoError(t, err)
	metrics, err := io.ReadAll(res.Body)
	require.NoError(t, err)
	require.NoError(t, res.Body.Close())
	http.DefaultClient.CloseIdleConnections()
	require.Regexp(t, `(?s)_error_rows 1\n.*_oldest_waiting_seconds 0\n.*_sent_rows_total 3\n.*_waiting_rows 0\n`, string(metrics))
	problems, err := promlint.New(strings.NewReader(string(metrics))).Lint()
	require.NoError(t, err)
	require.Empty(t, problems)
	requireListed(t, string(metrics))
	require.Equal(t, cli.ExitGood, relay.end())

	db.Query(`UPDATE oncelog_outbox SET error = NULL, inserted_at = now() - interval '61 s'`)
	status = do(t, "", "relay", "status", db.from(), "--output=json")
	require.Equal(t, cli.ExitFailed, status.status)
	require.Regexp(t, `(?s)"waiting": 1,.*"oldest_seconds": [\d.]+,.*"errors": 0,.*"first_errors": \[\]`, status.out)
	requireJSON(t, status.out, "relay status")
	require.Contains(t, status.err, "over a minute")
}

// requireListed requires that a relay has exactly the metrics that alerts may rely on.
func requireListed(t *testing.T, metrics string) {
	listed, err := os.ReadFile(repository + "/cluster/deploy/monitoring/relay-metrics.txt")
	require.NoError(t, err)
	descriptions := regexp.MustCompile(`(?m)^# (HELP|TYPE) .*$`)
	require.Equal(t, descriptions.FindAllString(string(listed), -1), descriptions.FindAllString(metrics, -1))
}

func TestMistakesWithARelay(t *testing.T) {
	t.Parallel()
	const from = " --from postgres://app@127.0.0.1:1/shop"
	for line, want := range map[string]string{
		"relay":        "--from needs the URL of a database",
		"relay status": "--from needs the URL of a database",
		"relay --from mysql://app:hidden@db/shop":     "--from needs the URL of a database",
		"relay --from postgres://app:hid/den@db/shop": "as %40, %2F and %3F",
		"relay stats":                                     "did you mean status?",
		"relay --keep 0" + from:                           "must be more than 0",
		"relay --metrics-addr 9464" + from:                "must be a host and a port",
		"relay --table a.b.c" + from:                      "must be a table or schema.table",
		"relay schema --table " + strings.Repeat("x", 58): "at most 57 bytes",
	} {
		f := do(t, "", strings.Fields(line)...)
		require.Equal(t, cli.ExitUsage, f.status, line)
		require.Contains(t, f.err, want)
		require.NotContains(t, f.err, "hid")
	}
}
