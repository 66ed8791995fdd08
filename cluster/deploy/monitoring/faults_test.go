package monitoring_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/access"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/testkit/simnet"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/internal/testkit/testlog"
	"github.com/oncelog/oncelog/node"
	"github.com/oncelog/oncelog/node/place"
	"github.com/oncelog/oncelog/node/security"
)

// The tests in this file cause a fault on a real node, and give its metrics to the alerts.

func TestAnExpiredTokenRaisesAlertsAlthoughItOnlyPlacesHolds(t *testing.T) {
	t.Parallel()
	var idle, valid, expired sample
	withNode(t, func(t *testing.T, n *scraped) {
		_, err := n.log.CreateMeter(t.Context(), oncelog.Meter{Name: "calls", Topics: []string{"usage"}})
		require.NoError(t, err)
		token := n.token("api", access.Publish, time.Minute)
		hold := func(token string) int {
			const body = `{"topic":"usage","event_id":"1","source":"api","timestamp":"2030-01-01T00:00:00Z",
				"payload":{},"limits":{"calls":5},"holder":"h"}`
			return n.send(token, http.MethodPost, "/holds", body).Code
		}
		require.Equal(t, http.StatusUnauthorized, n.send("a stranger", http.MethodPost, "/publish", "{}").Code)
		idle = n.sample()
		require.Equal(t, http.StatusOK, hold(token))
		valid = n.sample()
		time.Sleep(time.Minute)
		require.Equal(t, http.StatusUnauthorized, hold(token))
		n.publish(200) // other publishers must not hide it
		expired = n.sample()
	})
	requireAlerts(t, idle, valid, 20*time.Minute)
	requireAlerts(t, valid, expired, 20*time.Minute,
		`{alertname="OncelogPublishersTurnedAway"}`, `{alertname="OncelogRequestsRejected",by="api"}`)
}

func TestRetentionThatStaysPausedRaisesAnAlertAfterADay(t *testing.T) {
	t.Parallel()
	var paused, confirmed sample
	withNode(t, func(t *testing.T, n *scraped) {
		rule := oncelog.RetentionRule{Topic: "order", MaxAge: time.Hour}
		require.NoError(t, n.log.SetRetention(t.Context(), rule))
		n.publish(1)
		time.Sleep(time.Minute) // for the backup
		n.stop()
		n.start()
		paused = n.sample()
		require.NoError(t, n.log.SetRetention(t.Context(), rule))
		confirmed = n.sample()
	})
	requireAlerts(t, paused, paused, 23*time.Hour)
	requireAlerts(t, paused, paused, 25*time.Hour, `{alertname="OncelogRetentionPaused"}`)
	requireAlerts(t, confirmed, confirmed, 25*time.Hour)
}

func TestAConsumerThatRetentionHasOvertakenRaisesAnAlert(t *testing.T) {
	t.Parallel()
	var overtaken, moved sample
	var before, after oncelog.Health
	withNode(t, func(t *testing.T, n *scraped) {
		_, err := n.log.Consumer(t.Context(), "mailer", oncelog.ConsumerSettings{})
		require.NoError(t, err)
		n.publish(4)
		require.NoError(t, n.log.SetRetention(t.Context(), oncelog.RetentionRule{MaxAge: time.Second}))
		time.Sleep(2 * time.Minute)
		claim := n.send(n.token("worker", access.Consume, time.Hour), http.MethodPost, "/consumers/mailer/claim", `{"member":"m"}`)
		require.Equal(t, http.StatusGone, claim.Code)
		before = n.health() // it must not depend on a scrape
		overtaken = n.sample()
		_, err = n.log.SeekConsumer(t.Context(), "mailer", 0)
		require.NoError(t, err)
		after = n.health()
		moved = n.sample()
	})
	requireAlerts(t, overtaken, overtaken, 20*time.Minute, `{alertname="OncelogConsumerBlocked",consumer="mailer"}`)
	requireAlerts(t, moved, moved, 20*time.Minute)
	require.Equal(t, oncelog.Care, before.Tone)
	require.Contains(t, before.Advice, `"oncelog consumers seek mailer 0"`)
	require.Equal(t, oncelog.Good, after.Tone)
}

func TestADeadLetterRaisesAnAlertUntilItIsGone(t *testing.T) {
	t.Parallel()
	var dead, removed sample
	var before, after oncelog.Health
	withNode(t, func(t *testing.T, n *scraped) {
		mailer, err := n.log.Consumer(t.Context(), "mailer", oncelog.ConsumerSettings{})
		require.NoError(t, err)
		n.publish(1)
		for claim, err := range mailer.Claims(t.Context(), 1) {
			require.NoError(t, err)
			claim.Fail(1, oncelog.GiveUp(errors.New("no such address")))
			claim.Done()
			break
		}
		before = n.health()
		dead = n.sample()
		require.NoError(t, n.log.RemoveDeadLetter(t.Context(), "mailer", 1))
		after = n.health()
		removed = n.sample()
	})
	assert.Equal(t, oncelog.Care, before.Tone)
	assert.Contains(t, before.Text, "The consumer mailer has 1 dead letter.")
	assert.Contains(t, before.Advice, `"oncelog consumers dead mailer"`)
	assert.Equal(t, oncelog.Good, after.Tone)
	requireAlerts(t, dead, dead, 20*time.Minute, `{alertname="OncelogDeadLetters",consumer="mailer"}`)
	requireAlerts(t, removed, removed, 20*time.Minute)
}

// health returns the health once the node has had time to look at its consumers.
func (n *scraped) health() oncelog.Health {
	time.Sleep(5 * time.Second)
	view, err := n.log.Cluster(n.t.Context())
	require.NoError(n.t, err)
	return view.Health
}

// scraped is a single node with tokens and backups, on virtual time.
type scraped struct {
	*node.Node
	t      *testing.T
	config node.Config
	log    *client.Client
	ended  chan error
}

func withNode(t *testing.T, test func(*testing.T, *scraped)) {
	t.Helper()
	testenv.Slow(t)
	requirePromtool(t)
	testenv.Bubble(t, func(t *testing.T) {
		n := &scraped{t: t, config: node.Config{
			DisableHTTP: true, BackupTo: place.Directory(t.TempDir()), Logger: testlog.New(t),
			Network: simnet.New(t, 1).Host("n1"),
		}}
		n.config.Security.SecretFile = filepath.Join(t.TempDir(), "secret")
		_, err := security.Create(n.config.Security.SecretFile)
		require.NoError(t, err)
		n.start()
		defer n.stop()
		test(t, n)
	})
}

// start starts the node on an empty disk, with restore-if-empty.
func (n *scraped) start() {
	n.config.DataDir = n.t.TempDir()
	require.NoError(n.t, node.RestoreIfEmpty(n.t.Context(), n.config))
	var err error
	n.Node, err = node.New(n.config)
	require.NoError(n.t, err)
	n.ended = make(chan error, 1)
	go func() { n.ended <- n.Run(n.t.Context()) }()
	require.NoError(n.t, n.WaitReady(n.t.Context()))
	n.log, err = n.Client()
	require.NoError(n.t, err)
}

func (n *scraped) stop() {
	n.log.Close()
	require.NoError(n.t, n.Close())
	require.NoError(n.t, <-n.ended)
}

func (n *scraped) publish(events int) {
	for i := range events {
		_, err := n.log.Publish(n.t.Context(), anEvent(strconv.Itoa(i)))
		require.NoError(n.t, err)
	}
}

func (n *scraped) token(name string, right access.Right, lasts time.Duration) string {
	token, err := n.log.CreateToken(n.t.Context(), access.Settings{
		Name: name, Can: []access.Right{right}, Topics: []string{"*"}, Expires: time.Now().Add(lasts),
	})
	require.NoError(n.t, err)
	return token.Text
}

func (n *scraped) send(token, method, path, body string) *httptest.ResponseRecorder {
	r := httptest.NewRequestWithContext(n.t.Context(), method, "https://localhost"+path, strings.NewReader(body))
	r.Header = http.Header{"Content-Type": {"application/json"}, "Authorization": {"Bearer " + token}}
	response := httptest.NewRecorder()
	n.Handler().ServeHTTP(response, r)
	return response
}

// sample has the value of each series.
type sample map[string]float64

func (n *scraped) sample() sample {
	time.Sleep(2 * time.Second) // for the next view of the cluster
	response := n.send(n.token("metrics", access.Read, time.Hour), http.MethodGet, "/metrics", "")
	require.Equal(n.t, http.StatusOK, response.Code)
	s := make(sample)
	for line := range strings.Lines(response.Body.String()) {
		// The free space depends on the machine.
		if !strings.HasPrefix(line, "oncelog_") || strings.HasPrefix(line, "oncelog_disk_") {
			continue
		}
		space := strings.LastIndexByte(line, ' ')
		value, err := strconv.ParseFloat(strings.TrimSpace(line[space:]), 64)
		require.NoError(n.t, err)
		s[line[:space]] = value
	}
	return s
}

// requireAlerts requires that exactly these alerts fire if a state lasts for a while: the gauges stay as in now, and the
// counters keep growing as they did since before.
func requireAlerts(t *testing.T, before, now sample, lasts time.Duration, alerts ...string) {
	t.Helper()
	type object = map[string]any
	const steps = 20
	var input, want []object
	for series, value := range now {
		values := strings.Repeat(fmt.Sprint(value, " "), steps+1)
		if earlier, ok := before[series]; ok && strings.Contains(series, "_total") {
			values = fmt.Sprintf("%f+%fx%d", earlier, value-earlier, steps)
		}
		input = append(input, object{"series": series, "values": strings.TrimSpace(values)})
	}
	for _, labels := range alerts {
		want = append(want, object{"labels": labels, "value": 1})
	}
	rules, err := filepath.Abs("alerts.yaml")
	require.NoError(t, err)
	const firing = `group by (alertname, by, consumer) (ALERTS{alertstate="firing"})`
	interval := (lasts / steps).String()
	text, err := json.Marshal(object{"rule_files": []string{rules}, "evaluation_interval": interval, "tests": []object{{
		"interval": interval, "input_series": input,
		"promql_expr_test": []object{{"expr": firing, "eval_time": lasts.String(), "exp_samples": want}},
	}}})
	require.NoError(t, err)
	file := filepath.Join(t.TempDir(), "test.json")
	require.NoError(t, os.WriteFile(file, text, 0o600))
	promtool(t, nil, "test", "rules", file)
}
