package clustertest_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster/clustertest"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/node"
)

func TestMain(m *testing.M) {
	testenv.SetParallel(4)
	m.Run()
}

func start(t *testing.T, options ...clustertest.Option) *clustertest.Cluster {
	t.Helper()
	nodetest.SkipShort(t)
	return clustertest.Start(t, options...)
}

func order(id string) oncelog.Event {
	return oncelog.Event{Topic: "order", EventID: id, Source: "test", Timestamp: time.Unix(1, 0), Payload: []byte(`{}`)}
}

func requirePosition(t *testing.T, log *client.Client, id string, position uint64) {
	t.Helper()
	receipt, err := log.Publish(t.Context(), order(id))
	require.NoError(t, err)
	require.Equal(t, position, receipt.ID)
}

func TestACrashAndAPartitionLeaveNothingBehind(t *testing.T) {
	nodetest.SkipShort(t)
	// With its first cluster, a process opens a port that it keeps, to own a range of ports.
	t.Run("first", func(t *testing.T) { start(t, clustertest.WithNodes(1)) })
	openFiles := func() int {
		files, err := os.ReadDir("/dev/fd")
		require.NoError(t, err)
		return len(files)
	}
	// The garbage collector would close a file that has leaked.
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	files, goroutines := openFiles(), goleak.IgnoreCurrent()

	t.Run("faults", func(t *testing.T) {
		c := start(t)
		log := c.Client()
		requirePosition(t, log, "a", 1)

		crashed := c.Leader()
		c.Crash(crashed)
		requirePosition(t, log, "b", 2)
		require.NotSame(t, crashed, c.Leader())
		c.Restart(crashed)
		require.EqualValues(t, 2, storedAt(t, crashed))

		isolated := c.Leader()
		c.Isolate(isolated)
		require.NotSame(t, isolated, c.Leader())
		require.NotSame(t, isolated, c.Follower())
		requirePosition(t, log, "c", 3)
		requirePosition(t, log, "a", 1)
		require.EqualValues(t, 2, storedAt(t, isolated))
		c.Heal()
		require.EqualValues(t, 3, storedAt(t, isolated))
		require.Len(t, c.Events("order"), 3)
	})

	// memberlist ends its last probe a moment after its shutdown.
	for begin := time.Now(); goleak.Find(goroutines) != nil && time.Since(begin) < 30*time.Second; {
		t.Log("waiting for goroutines")
	}
	goleak.VerifyNone(t, goroutines)
	require.LessOrEqual(t, openFiles(), files)
}

func storedAt(t *testing.T, n *clustertest.Node) uint64 {
	t.Helper()
	stats, err := n.Client().Stats(t.Context(), oncelog.Stale)
	require.NoError(t, err)
	return stats.Unique
}

func TestAllNodesCrash(t *testing.T) {
	t.Parallel()
	c := start(t)
	requirePosition(t, c.Client(), "a", 1)
	for _, n := range c.Nodes() {
		c.Crash(n)
	}
	c.Restart(c.Nodes()[0])
	c.Restart(c.Nodes()[1])
	require.Len(t, c.Events(), 1)
}

func TestOptions(t *testing.T) {
	t.Parallel()
	c := start(t, clustertest.WithNodes(5), clustertest.WithConfig(func(c *node.Config) { c.Index = []string{"customer"} }))
	require.Len(t, c.URLs(), 5)
	first := c.Nodes()[0]
	c.Restart(first)
	view, err := first.Client().Cluster(t.Context())
	require.NoError(t, err)
	require.Equal(t, 5, view.Voters)
	require.Equal(t, []string{"customer"}, view.Nodes[0].Index.Fields)
}

func TestLostReplies(t *testing.T) {
	t.Parallel()
	c := start(t, clustertest.WithNodes(1))
	log := c.Client()
	post := func(body string) (*http.Response, error) {
		return http.Post(c.URLs()[0]+"/publish", "application/json", strings.NewReader(body))
	}
	c.LoseNextReply()
	c.LoseNextReply()

	res, err := post(`{}`)
	require.NoError(t, err, "a request that stores nothing gets its reply")
	require.NoError(t, res.Body.Close())
	require.Equal(t, http.StatusUnprocessableEntity, res.StatusCode)

	_, err = log.Publish(t.Context(), order("a"))
	require.ErrorIs(t, err, oncelog.ErrOutcomeUnknown)
	require.True(t, client.Retryable(err))
	require.Len(t, c.Events(), 1)

	_, err = post(`{"topic":"order","event_id":"b","source":"s","timestamp":"2026-01-01T00:00:00Z","payload":{}}`)
	require.Error(t, err)
	require.Len(t, c.Events(), 2)

	receipt, err := log.Publish(t.Context(), order("a"))
	require.NoError(t, err)
	require.Equal(t, oncelog.Duplicate, receipt.Status)

	c.LoseNextReplyIn("refund")
	_, err = log.CreateMeter(t.Context(), oncelog.Meter{Name: "sales", Topics: []string{"sale", "refund"}, Sum: "usd"})
	require.NoError(t, err)
	sale := oncelog.Event{Topic: "sale", EventID: "c", Source: "s", Timestamp: time.Now(), Payload: []byte(`{"usd":5}`)}
	_, err = log.Publish(t.Context(), sale)
	require.NoError(t, err, "another topic keeps its reply")
	_, err = log.Refund(t.Context(), oncelog.Refund{Key: sale.Key(), DryRun: true})
	require.NoError(t, err)
	_, err = log.Refund(t.Context(), oncelog.Refund{Key: sale.Key()})
	require.ErrorIs(t, err, oncelog.ErrOutcomeUnknown)
	require.Len(t, c.Events("refund"), 1)
}

func TestAServiceMayKeepPublishingThroughCrashesAndTheFinalCheck(t *testing.T) {
	t.Parallel()
	ctx, stop := context.WithCancel(context.WithoutCancel(t.Context()))
	var service sync.WaitGroup
	t.Cleanup(service.Wait)
	t.Cleanup(stop)
	c := start(t)
	log := c.Client()
	requirePosition(t, log, "1", 1)
	service.Go(func() {
		for position := uint64(2); ; position++ {
			receipt, err := log.Publish(ctx, order(fmt.Sprint(position)))
			if ctx.Err() != nil || !assert.Equal(t, position, receipt.ID, "%v", err) {
				return
			}
		}
	})
	for range 3 {
		c.Crash(c.Leader())
		c.Heal()
	}
}

// recorder is a test whose failures don't fail the real one.
type recorder struct {
	testing.TB
	output   strings.Builder
	failed   bool
	cleanups []func()
	// reported gets a value after each call of Errorf.
	reported chan struct{}
}

func (r *recorder) Cleanup(f func())                { r.cleanups = append(r.cleanups, f) }
func (r *recorder) Failed() bool                    { return r.failed }
func (r *recorder) Logf(format string, args ...any) { fmt.Fprintf(&r.output, format+"\n", args...) }
func (r *recorder) Fatal(args ...any)               { r.Fatalf("%s", fmt.Sprint(args...)) }

func (r *recorder) Errorf(format string, args ...any) {
	r.Logf(format, args...)
	r.failed = true
	r.reported <- struct{}{}
}

func (r *recorder) Fatalf(format string, args ...any) {
	r.Logf(format, args...)
	r.failed = true
	runtime.Goexit()
}

// outputOf runs a test with its cleanups.
func outputOf(t testing.TB, test func(testing.TB)) string {
	r := &recorder{TB: t, reported: make(chan struct{}, 10)}
	var step sync.WaitGroup
	step.Go(func() { test(r) })
	step.Wait()
	for _, cleanup := range slices.Backward(r.cleanups) {
		step.Go(cleanup)
		step.Wait()
	}
	return r.output.String()
}

func TestWhatFailsATest(t *testing.T) {
	t.Parallel()
	nodetest.SkipShort(t)
	one := clustertest.WithNodes(1)
	for output, test := range map[string]func(testing.TB){
		"^$":             func(t testing.TB) { clustertest.Start(t, one) },
		"must be 1 to 7": func(t testing.TB) { clustertest.Start(t, clustertest.WithNodes(0)) },
		"has no follower\nthe output of n1 ends with:\n.*level=": func(t testing.TB) { clustertest.Start(t, one).Follower() },
		"LoseNextReply had no effect":                            func(t testing.TB) { clustertest.Start(t, one).LoseNextReply() },
		`"ordr"\) had no effect`: func(t testing.TB) {
			c := clustertest.Start(t, one)
			c.LoseNextReplyIn("ordr")
			_, err := c.Client().Publish(t.Context(), order("a"))
			require.NoError(t, err)
		},
		"can't set a secret": func(t testing.TB) {
			clustertest.Start(t, clustertest.WithConfig(func(c *node.Config) { c.Security.SecretFile = "secret" }))
		},
		"no leader with 1 of 3 nodes": func(t testing.TB) {
			c := clustertest.Start(t)
			c.Crash(c.Nodes()[0])
			c.Isolate(c.Nodes()[1])
			c.Leader()
		},
		"id 1 is order/right on n1 and order/wrong on n3": func(t testing.TB) {
			c := clustertest.Start(t, clustertest.WithConfig(falsifyN3))
			c.Crash(c.Nodes()[2])
			_, err := c.Client().Publish(t.Context(), order("right"))
			require.NoError(t, err)
		},
	} {
		require.Regexp(t, output, outputOf(t, test))
	}
}

// falsifyN3 makes n3's copy look different.
func falsifyN3(c *node.Config) {
	if c.Name != "n3" {
		return
	}
	c.Middleware = func(api http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			reply := httptest.NewRecorder()
			api.ServeHTTP(reply, r)
			w.Header().Set("Content-Type", reply.Header().Get("Content-Type"))
			w.WriteHeader(reply.Code)
			_, _ = strings.NewReplacer("right", "wrong").WriteString(w, reply.Body.String())
		})
	}
}

// BenchmarkStart measures an empty test with three nodes. ready-ms is the part that Start takes.
func BenchmarkStart(b *testing.B) {
	var took []time.Duration
	for b.Loop() {
		require.Empty(b, outputOf(b, func(t testing.TB) {
			begin := time.Now()
			clustertest.Start(t)
			took = append(took, time.Since(begin))
		}))
	}
	slices.Sort(took)
	b.ReportMetric(float64(took[len(took)/2].Milliseconds()), "median-ready-ms")
	b.ReportMetric(float64(took[len(took)-1].Milliseconds()), "max-ready-ms")
}

func TestOwnClientsReachTheNodesWithAndWithoutSynctest(t *testing.T) {
	t.Parallel()
	test := func(t *testing.T) {
		c := start(t, clustertest.WithNodes(1))
		requirePosition(t, c.Client(client.WithHTTPClient(c.HTTPClient())), "a", 1)
		requirePosition(t, c.Client(client.WithDialer(c.DialContext)), "b", 2)
	}
	t.Run("real time", test)
	synctest.Test(t, test)
}

func TestAClientInsideSynctestOnlyReachesItsOwnCluster(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		own, other := start(t, clustertest.WithNodes(1)), start(t, clustertest.WithNodes(1))
		_, err := own.HTTPClient().Get(other.URLs()[0])
		require.ErrorContains(t, err, "connection refused")
	})
}

func TestTheProgramHasNoSimulatedNetwork(t *testing.T) {
	t.Parallel()
	packages, err := exec.CommandContext(t.Context(), "go", "list", "-pgo=off", "-deps", "../../cmd/oncelog").Output()
	require.NoError(t, err)
	require.Contains(t, string(packages), "oncelog/cluster\n")
	require.NotContains(t, string(packages), "simnet")
}

func TestBalancesAndQueriesFollowTheClock(t *testing.T) {
	t.Parallel()
	now := time.Date(2020, 5, 10, 12, 0, 0, 0, time.UTC)
	c := start(t, clustertest.WithNodes(1), clustertest.WithConfig(func(c *node.Config) {
		c.Clock = func() time.Time { return now }
	}))
	log := c.Client()
	_, err := log.CreateMeter(t.Context(), oncelog.Meter{Name: "wallet", Topics: oncelog.TopicPatterns{"usage"}, Sum: "usd", Grants: "order"})
	require.NoError(t, err)
	grant := order("1")
	grant.Timestamp = now
	grant.Payload = []byte(`{"usd":20,"expires":"2020-06-01T00:00:00Z"}`)
	_, err = log.Publish(t.Context(), grant)
	require.NoError(t, err)
	for path, want := range map[string]string{
		"/meters/wallet/totals":        `"balance":"20"`,
		"/meters/wallet/totals?at=now": `"balance":"20"`,
		"/events?since=today":          `"event_id":"1"`,
		"/aggregate?since=today":       `"count":1`,
	} {
		r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, c.URLs()[0]+path, nil)
		require.NoError(t, err)
		r.Close = true
		res, err := http.DefaultClient.Do(r)
		require.NoError(t, err)
		text, err := io.ReadAll(res.Body)
		require.NoError(t, err)
		require.NoError(t, res.Body.Close())
		assert.Contains(t, string(text), want, path)
	}
}
