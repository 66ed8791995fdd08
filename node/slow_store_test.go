package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/sleep"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// withDiskReads makes a store take some time for each new event, once a meter skips them. That is the only hook that
// runs inside a write.
func withDiskReads(each time.Duration) func(*store.Options) {
	return func(o *store.Options) {
		var last uint64
		o.OnSkipped = func(_ uint32, s oncelog.SkippedUsage) {
			time.Sleep(time.Duration(s.Position-last) * each)
			last = s.Position
		}
	}
}

// Each new event costs a disk read, which allows 900 of them a second. One follower is even slower, and must not
// fall behind. Package ingest tries many more loads.
func TestBulkOnASlowStoreIsRejectedAndNoCheckFails(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		perSecond := map[string]time.Duration{"n1": 900, "n2": 900, "n3": 700}
		nodes := startCluster(t, func(c *Config) {
			c.RequestTimeout = 10 * time.Second
			c.store = withDiskReads(time.Second / perSecond[c.Name])
		})
		if leader, _ := leaderOf(t, nodes); leader != nodes[0] {
			handOver(t, leader.Node, "n1")
		}
		_, _, err := nodes[0].meters.CreateMeter(t.Context(), oncelog.Meter{Name: "calls", Topics: []string{"order"}, Sum: "missing"})
		require.NoError(t, err)
		_, _, err = nodes[0].meters.CreateMeter(t.Context(), oncelog.Meter{Name: "checks", Topics: []string{"usage"}})
		require.NoError(t, err)
		awaitMeter(t, nodes[0].Node, "calls")
		awaitMeter(t, nodes[0].Node, "checks")

		var clients sync.WaitGroup
		var stored, rejected, timedOut, failedChecks atomic.Int64
		const length = 30 * time.Second
		running, stop := context.WithTimeout(t.Context(), length)
		defer stop()
		for i := range 16 {
			clients.Go(func() {
				for batch, pause := 0, time.Second; sleep.For(running, pause); batch++ {
					events := backfill(i, batch)
					_, err := nodes[i%3].publish(t.Context(), events)
					pause = 0
					switch full, isFull := errors.AsType[*oncelog.QueueFullError](err); {
					case isFull:
						rejected.Add(1)
						pause = full.RetryAfter
					case err != nil:
						timedOut.Add(1)
					default:
						stored.Add(int64(len(events)))
					}
				}
			})
		}
		for i := 0; sleep.For(running, 200*time.Millisecond); i++ {
			clients.Go(func() {
				e := someEvent(fmt.Sprint("check-", i))
				e.Topic, e.Timestamp, e.Limits = "usage", time.Now(), oncelog.Limits{"checks": "1000"}
				if _, err := nodes[i%3].Publish(t.Context(), e); err != nil {
					failedChecks.Add(1)
				}
			})
		}
		clients.Wait()
		assert.Zero(t, failedChecks.Load(), "checks that have failed")
		assert.Zero(t, timedOut.Load(), "batches that have timed out")
		assert.Positive(t, rejected.Load(), "batches that were rejected")
		assert.Greater(t, float64(stored.Load())/length.Seconds(), 600.0, "events per second")

		time.Sleep(time.Minute) // the overload ends
		requireMetricHasTheWaitInTheQueue(t, nodes[0].Node)
	})
}

// A file that has begun can't be told to come back later, because its sender would have to start over.
func TestAnOverloadRejectsNewBatchesButNoFileThatHasBegun(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		c := testNode(t, "alone")
		c.RequestTimeout, c.store = 10*time.Second, withDiskReads(time.Millisecond*9/10)
		n := start(t, c)
		require.NoError(t, n.WaitReady(t.Context()))
		_, _, err := n.meters.CreateMeter(t.Context(), oncelog.Meter{Name: "calls", Topics: []string{"order"}, Sum: "missing"})
		require.NoError(t, err)
		awaitMeter(t, n, "calls")
		linesOf := func(events []oncelog.Event) (lines []string) {
			for _, e := range events {
				line, err := json.Marshal(e)
				require.NoError(t, err)
				lines = append(lines, string(line))
			}
			return lines
		}

		var importers sync.WaitGroup
		for i := range 16 {
			importers.Go(func() {
				for n.group.Store.LastID() < 2000 { // until the file has begun
					time.Sleep(10 * time.Millisecond)
				}
				time.Sleep(300 * time.Millisecond)
				for batch := range 2 {
					post(t, n, "/publish/batch", "["+strings.Join(linesOf(backfill(i, batch)), ",")+"]")
				}
			})
		}
		var file []string
		for batch := range 6 {
			file = append(file, linesOf(backfill(99, batch))...)
		}
		status, text := post(t, n, "/publish/batch", strings.Join(file, "\n"),
			"Content-Type", "application/x-ndjson", "Prefer", "return=summary")
		importers.Wait()
		require.Equal(t, http.StatusOK, status, text)

		var causes []string
		for _, r := range n.status().Rejections {
			causes = append(causes, r.Topic+"/"+r.Reason)
		}
		require.Contains(t, causes, "order/queue_full", "a batch that has waited keeps its topic")
	})
}

// requireMetricHasTheWaitInTheQueue publishes two concurrent batches, so one has to wait for the other's result.
func requireMetricHasTheWaitInTheQueue(t *testing.T, n *Node) {
	t.Helper()
	before := publishSeconds(t, n)
	var clients sync.WaitGroup
	var waits [2]time.Duration
	for i := range waits {
		clients.Go(func() {
			begun := time.Now()
			_, err := n.publish(t.Context(), backfill(99, i))
			waits[i] = time.Since(begun)
			assert.NoError(t, err)
		})
	}
	clients.Wait()
	require.InDelta(t, (waits[0] + waits[1]).Seconds(), publishSeconds(t, n)-before, 0.1)
}

// publishSeconds returns the total duration of a node's publications, according to its metrics.
func publishSeconds(t *testing.T, n *Node) float64 {
	t.Helper()
	families, err := n.metrics.Gather()
	require.NoError(t, err)
	for _, f := range families {
		if f.GetName() == "oncelog_publish_duration_seconds" {
			return f.GetMetric()[0].GetHistogram().GetSampleSum()
		}
	}
	return 0
}

func backfill(publisher, batch int) []oncelog.Event {
	events := make([]oncelog.Event, 1000)
	for i := range events {
		events[i] = someEvent(fmt.Sprintf("publisher-%02d-batch-%04d-event-%04d-of-a-backfill", publisher, batch, i))
	}
	return events
}
