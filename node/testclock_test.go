package node

import (
	"io"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/inbox"
	"github.com/oncelog/oncelog/node/place"
)

func newTestClock(t *testing.T) *TestClock {
	t.Helper()
	clock, err := NewTestClock(time.Date(2040, 1, 15, 0, 0, 0, 0, time.UTC))
	require.NoError(t, err)
	return clock
}

// nodeWithTestClock returns the settings of a temporary node.
func nodeWithTestClock(t *testing.T, name string, join ...string) Config {
	t.Helper()
	c := testNode(t, name, join...)
	c.DataDir, c.Temporary, c.TestClock = t.TempDir(), true, newTestClock(t)
	return c
}

func startReady(t *testing.T, c Config) *Node {
	t.Helper()
	n := start(t, c)
	require.NoError(t, n.WaitReady(t.Context()))
	return n
}

// postTo returns the status and the body of a response, or the error of a broken connection.
func postTo(t *testing.T, n *Node, path, body string, header http.Header) string {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, n.url()+path, strings.NewReader(body))
	require.NoError(t, err)
	r.Header.Set("Content-Type", "application/json")
	maps.Copy(r.Header, header)
	response, err := httpClientOf(n).Do(r)
	if err != nil {
		return err.Error()
	}
	defer func() { _ = response.Body.Close() }()
	text, err := io.ReadAll(response.Body)
	require.NoError(t, err)
	return response.Status + " " + string(text)
}

func TestATestClockOnlyOpensItsOwnDirectories(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		own, production := nodeWithTestClock(t, "n1"), testNode(t, "n1")
		require.NoError(t, startReady(t, production).Close())
		require.NoError(t, startReady(t, own).Close())
		own.Temporary = false
		require.NoError(t, startReady(t, own).Close())

		for name, change := range map[string]func(*Config){
			"another clock":          func(c *Config) { c.TestClock = newTestClock(t) },
			"a zero clock":           func(c *Config) { c.TestClock = new(TestClock) },
			"real data":              func(c *Config) { c.DataDir = production.DataDir },
			"real data as temporary": func(c *Config) { c.DataDir, c.Temporary = production.DataDir, true },
			"a permanent new node":   func(c *Config) { c.DataDir = t.TempDir() },
			"backups":                func(c *Config) { c.BackupTo = place.Directory(t.TempDir()) },
			"a cluster's name":       func(c *Config) { c.ClusterName = "production" },
			"lost replies":           func(c *Config) { c.DataDir, c.TestClock, c.MayLoseReplies = production.DataDir, nil, true },
		} {
			c := own
			change(&c)
			_, err := New(c)
			require.ErrorIs(t, err, ErrConfig, name)
		}

		require.NoError(t, os.RemoveAll(own.DataDir))
		require.NoError(t, os.CopyFS(own.DataDir, os.DirFS(production.DataDir)))
		_, err := New(own)
		require.ErrorContains(t, err, "didn't begin with this test clock", "real data at the test's path")
		require.Empty(t, startReady(t, production).dir.Identity().ClusterName, "the attempts have changed the directory")
	})
}

func TestATestClockStaysOutOfOtherClusters(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		production, test := startReady(t, testNode(t, "n1")), startReady(t, nodeWithTestClock(t, "n2"))
		start(t, nodeWithTestClock(t, "n3", production.GossipAddr()))
		start(t, nodeWithTestClock(t, "n4", test.GossipAddr()))
		start(t, testNode(t, "n5", test.GossipAddr()))
		start(t, testNode(t, "n6", production.GossipAddr()))
		time.Sleep(15 * time.Second)
		require.ElementsMatch(t, []string{"n1", "n6"}, slices.Collect(maps.Values(production.cluster.Members())))
		require.Len(t, test.cluster.Members(), 1)

		require.Regexp(t, "^404.*no test clock", postTo(t, production, "/test/clock", `{"by":"1d"}`, nil))
		require.Regexp(t, "^404.*--temporary", postTo(t, production, "/test/lose-next-reply", `{}`, nil))
		_, _, err := test.service().Backup(t.Context(), oncelog.Linearizable, time.Minute)
		require.ErrorIs(t, err, oncelog.ErrRefused)
	})
}

func TestAWebsiteCannotControlANodeForTests(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		c := nodeWithTestClock(t, "n1")
		c.MayLoseReplies = true
		n := startReady(t, c)
		for _, path := range []string{"/test/clock", "/test/lose-next-reply"} {
			require.Regexp(t, "^403", postTo(t, n, path, `{"by":"1y"}`, http.Header{"Origin": {"https://example.com"}}))
			require.Regexp(t, "^415", postTo(t, n, path, `{"by":"1y"}`, http.Header{"Content-Type": {"text/plain"}}))
			require.Regexp(t, "^415", postTo(t, n, path, `{"by":"1y"}`, http.Header{"Content-Type": nil}))
		}
		require.Equal(t, 2040, c.TestClock.Now().Year())
		require.Regexp(t, "^200", postTo(t, n, "/publish", orderText("1"), nil))
	})
}

func TestAWebhookIsSignedInRealTimeAndDatedByTheTestClock(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		c, secret := nodeWithTestClock(t, "n1"), filepath.Join(t.TempDir(), "secret")
		require.NoError(t, os.WriteFile(secret, []byte("whsec_"+strings.Repeat("abcd", 8)), 0o600))
		c.Inboxes = []inbox.Inbox{{Name: "shop", Scheme: inbox.Standard, SecretFile: secret, Topic: "shop"}}
		n := startReady(t, c)
		require.NoError(t, c.TestClock.Advance(t.Context(), 48*time.Hour))
		signer, err := inbox.NewSigner(secret)
		require.NoError(t, err)
		signature := make(http.Header)
		signer.Sign(signature, "1", time.Now(), []byte("{}"))
		require.Regexp(t, "^200", postTo(t, n, "/inbox/shop", "{}", signature))

		today := oncelog.Aggregation{Query: oncelog.Query{Since: c.TestClock.Now().Add(-time.Minute)}}
		totals, err := n.local().Aggregate(t.Context(), today, oncelog.Linearizable)
		require.NoError(t, err)
		require.EqualValues(t, 1, totals.Count)
	})
}

func orderText(id string) string {
	return `{"topic":"order","event_id":"` + id + `","source":"test","timestamp":"2040-01-15T00:00:00Z","payload":{}}`
}

func TestATemporaryNodeLosesOneReplyForEachCall(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		c := nodeWithTestClock(t, "n1")
		c.MayLoseReplies = true
		n := startReady(t, c)
		log, err := n.Client()
		require.NoError(t, err)
		defer log.Close()
		for range 3 {
			require.Regexp(t, "^204", postTo(t, n, "/test/lose-next-reply", "", nil))
		}

		// These requests store no event, so they keep their replies.
		require.Regexp(t, "^422.*topic", postTo(t, n, "/publish", "{}", nil))
		_, err = log.CreateMeter(t.Context(), oncelog.Meter{Name: "orders", Topics: []string{"order"}})
		require.NoError(t, err)
		order := oncelog.Event{Topic: "order", EventID: "1", Source: "test", Timestamp: c.TestClock.Now(), Payload: []byte("{}")}
		_, err = log.Hold(t.Context(), oncelog.NewHold(order, oncelog.Limits{"orders": "9"}))
		require.NoError(t, err)

		_, err = log.Publish(t.Context(), order)
		require.ErrorIs(t, err, oncelog.ErrOutcomeUnknown)
		require.Regexp(t, "EOF$", postTo(t, n, "/publish", orderText("2"), nil))
		require.Regexp(t, "EOF$", postTo(t, n, "/publish/batch", orderText("3"), http.Header{"Content-Type": {"application/x-ndjson"}}))
		for _, id := range []string{"1", "2", "3"} {
			require.Regexp(t, "^200.*duplicate", postTo(t, n, "/publish", orderText(id), nil))
		}
	})
}

func TestCheckConfigChecksTheTestClock(t *testing.T) {
	t.Parallel()
	c := Config{DataDir: t.TempDir(), Temporary: true, TestClock: newTestClock(t)}
	require.NoError(t, CheckConfig(c))
	c.ClusterName = "production"
	require.ErrorIs(t, CheckConfig(c), ErrConfig)
}
