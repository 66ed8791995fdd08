//go:build long

package benchmarks

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/sleep"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/loadgen"
)

// Checks next to bulk loads, and what making them faster could cost. Both versions have three nodes with the whole
// setup, and take turns.
func BenchmarkChecksNextToBulk(b *testing.B) {
	events := benchSize(b, eventsVariable, 2_000_000)
	now, earlier := startBiller(b, nodetest.Program(b), events), startBiller(b, earlierProgram(b), events)
	for _, c := range []struct {
		name    string
		measure func(biller, *testing.B) turnResult
	}{
		{"idle", nextTo(bulkLoad{})},
		{"6x1000", nextTo(bulkLoad{publishers: 6, batch: 1000})},
		{"total", biller.nextToBulkAndTotal},
		{"96x1000", nextTo(bulkLoad{publishers: 96, batch: 1000})},
		{"48x5000", nextTo(bulkLoad{publishers: 48, batch: 5000})},
		{"maximal", nextTo(bulkLoad{publishers: 1, batch: maximalBatch, most: maximalBatch})},
		{"bulk-alone", biller.bulkAlone},
		{"singles", biller.singlesAlone},
		{"shared-client", biller.sharedClientAlone},
		{"holds", biller.holdsAlone},
		{"backfill", biller.nextToBackfill},
		{"restarted", biller.onRestartedFollower},
		{"first-events", biller.firstEvents},
	} {
		b.Run(c.name, func(b *testing.B) { compareBillers(b, now, earlier, c.measure) })
	}
}

// The same on disks whose syncs take 8 ms.
func BenchmarkChecksNextToBulkOnSlowDisks(b *testing.B) {
	start := func(program string) biller {
		return startBiller(b, withSyncDelay(b, program, 8*time.Millisecond), billedCustomers)
	}
	now, earlier := start(nodetest.Program(b)), start(earlierProgram(b))
	b.Run("6x1000", func(b *testing.B) { compareBillers(b, now, earlier, nextTo(bulkLoad{publishers: 6, batch: 1000})) })
}

// Requests that fail are added up, because a median would hide them.
const failedChecks, failedBatches = "failed-checks", "failed-batches"

func compareBillers(b *testing.B, now, earlier biller, measure func(biller, *testing.B) turnResult) {
	totals := make(turnResult)
	side := func(name string, s biller) func() turnResult {
		return func() turnResult {
			result := measure(s, b)
			s.settle(b)
			for _, unit := range []string{failedChecks, failedBatches} {
				if count, ok := result[unit]; ok {
					totals[unit+"-"+name] += count
					delete(result, unit)
				}
			}
			sleep.For(b.Context(), turnLength(b)/8) // compactions continue for a while
			return result
		}
	}
	compareSides(b, "now", side("now", now), "earlier", side("earlier", earlier))
	for unit, count := range totals {
		b.ReportMetric(count, unit)
	}
}

// checkDuring sends checks to some nodes until work returns.
func (s biller) checkDuring(b *testing.B, nodes []*cluster.Node, work func()) turnResult {
	ctx, stop := context.WithCancel(b.Context())
	probed := make(chan *probe, 1)
	go func() { probed <- s.checkAtFixedTimes(ctx, nodes) }()
	func() {
		defer stop()
		work()
	}()
	p := <-probed
	return turnResult{"ms-p50": p.millis(50), "ms-p90": p.millis(90), failedChecks: p.total(b)}
}

// nextTo measures checks next to a load, which lasts for a turn and then completes the batches that it has begun.
func nextTo(load bulkLoad) func(biller, *testing.B) turnResult {
	return func(s biller, b *testing.B) turnResult {
		if load.publishers == 0 {
			return s.checkDuring(b, s.Alive(), func() { sleep.For(b.Context(), turnLength(b)) })
		}
		var bulk turnResult
		result := s.checkDuring(b, s.Alive(), func() { bulk = s.bulkTurn(b, load) })
		maps.Copy(result, bulk)
		return result
	}
}

// nextToBulkAndTotal measures checks next to six publishers, and to a total that scans the first million events.
func (s biller) nextToBulkAndTotal(b *testing.B) turnResult {
	totals := &workload{workers: 1, size: 1, work: func(ctx context.Context, _ int, more func() bool) (err error) {
		a := oncelog.Aggregation{Query: oncelog.Query{Before: 1_000_000}, By: []string{"note"}}
		for err == nil && more() {
			_, err = s.log.Aggregate(ctx, a, oncelog.Linearizable)
		}
		return err
	}}
	ctx, stop := context.WithCancel(b.Context())
	defer stop()
	ended := make(chan error, 1)
	go func() { ended <- totals.run(ctx) }()
	result := nextTo(bulkLoad{publishers: 6, batch: 1000})(s, b)
	stop()
	require.NoError(b, <-ended)
	return result
}

func (s biller) bulkTurn(b *testing.B, load bulkLoad) turnResult {
	ctx, cancel := context.WithTimeout(b.Context(), turnLength(b))
	defer cancel()
	begun := time.Now()
	result := s.publishBulk(ctx, load, s.Alive())
	return turnResult{
		"events/s": float64(result.stored.Load()) / time.Since(begun).Seconds(), failedBatches: result.total(b),
	}
}

func (s biller) bulkAlone(b *testing.B) turnResult {
	return s.bulkTurn(b, bulkLoad{publishers: 6, batch: 1000})
}

func rateOf(b *testing.B, w *workload) turnResult {
	w.runFor(b, turnLength(b))
	return turnResult{"events/s": w.rate()}
}

func (s biller) singlesAlone(b *testing.B) turnResult {
	now := timestampNow()
	return rateOf(b, s.posting(callers, 1, "/publish", func(dst []byte) []byte { return s.appendBilled(dst, now, billedLimits) }))
}

func (s biller) sharedClientAlone(b *testing.B) turnResult {
	now := timestampNow()
	return rateOf(b, &workload{workers: callers, size: 1, work: func(ctx context.Context, _ int, more func() bool) (err error) {
		for err == nil && more() {
			var e oncelog.Event
			if err = json.Unmarshal(s.appendBilled(nil, now, billedLimits), &e); err == nil {
				_, err = s.log.Publish(ctx, e)
			}
		}
		return err
	}})
}

// holdsAlone places holds, and settles them.
func (s biller) holdsAlone(b *testing.B) turnResult {
	now := timestampNow()
	return rateOf(b, s.connected(callers, 1, func(c *bareConn) error {
		event := s.appendBilled(nil, now, "")
		hold := func(dst []byte) []byte {
			return append(append(dst, event[:len(event)-1]...), billedLimits+`,"holder":"h"}`...)
		}
		if err := c.post("/holds", hold); err != nil {
			return err
		}
		return c.post("/publish", func(dst []byte) []byte { return append(dst, event...) })
	}))
}

// nextToBackfill creates a balance, and removes it after a turn.
func (s biller) nextToBackfill(b *testing.B) turnResult {
	m := oncelog.Meter{Name: "second", Topics: []string{"usage"}, By: []string{"customer"}, Sum: "cost", Grants: "credit", After: new(uint64)}
	_, err := s.log.CreateMeter(b.Context(), m)
	require.NoError(b, err)
	result := nextTo(bulkLoad{})(s, b)
	require.NoError(b, s.log.RemoveMeter(b.Context(), m.Name))
	return result
}

// onRestartedFollower stops a follower for a turn of an import. The checks go to it as soon as it accepts requests.
func (s biller) onRestartedFollower(b *testing.B) turnResult {
	follower := s.stopFollower(b)
	others := s.Alive()
	ctx, stop := context.WithCancel(b.Context())
	var importing sync.WaitGroup
	defer importing.Wait()
	defer stop()
	importing.Go(func() { s.publishBulk(ctx, bulkLoad{publishers: 6, batch: 1000}, others) })
	sleep.For(ctx, turnLength(b))
	require.NoError(b, follower.Start())
	testenv.Eventually(b, func() bool {
		_, err := s.post(follower, "/publish", s.appendBilled(nil, timestampNow(), ""))
		return err == nil
	}, rig.Patience, 10*time.Millisecond)
	return s.checkDuring(b, []*cluster.Node{follower}, func() { sleep.For(ctx, turnLength(b)) })
}

// firstEvents restarts all nodes, and measures their CPU time after the restart.
func (s biller) firstEvents(b *testing.B) turnResult {
	const events = 160_000
	for _, n := range s.Nodes() {
		require.NoError(b, n.Stop(b.Context()))
	}
	for _, n := range s.Nodes() {
		require.NoError(b, n.Start())
	}
	require.NoError(b, s.WaitReady(b.Context()))
	s.importEvents(b, events)
	return turnResult{"cpu-µs/event": cpuSeconds(b, s.Cluster) * 1e6 / events}
}

const (
	billedCustomers = 100_000
	checksPerSecond = 300
	// billedLimits is what a service checks for each of its own requests.
	billedLimits = `,"limits":{"requests":` + plenty + `,"allowance":0,"wallet":0}`
)

// biller is a cluster with the whole setup of [loadgen.SetUpUsage].
type biller struct {
	*subject
	http *http.Client
}

// startBiller starts three nodes, and stores some usage.
func startBiller(b *testing.B, program string, events int) biller {
	options := cluster.Options{Nodes: 3, Timeout: rig.Patience, Dir: b.TempDir(), Pprof: true, Columns: loadgen.UsageColumns()}
	s := biller{startSubjectWith(b, program, options), &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 500}}}
	b.Cleanup(s.http.CloseIdleConnections)
	require.NoError(b, loadgen.SetUpUsage(b.Context(), s.log, billedCustomers))
	s.importEvents(b, events)
	return s
}

// appendBilled appends a new event of about 330 bytes. more has further members of its JSON object.
func (s biller) appendBilled(dst []byte, now, more string) []byte {
	event := s.sent.Add(1)
	add := func(before string, n int64) { dst = strconv.AppendInt(append(dst, before...), n, 10) }
	add(`{"topic":"usage","source":"api","event_id":"r`, event)
	dst = append(append(dst, `","timestamp":"`...), now...)
	add(`","payload":{"customer":"cus_`, event*15_485_863%billedCustomers)
	add(`","model":"medium","input":`, event%7993)
	add(`,"output":`, event%1999)
	add(`,"cached":`, event%997)
	add(`,"cost":0.00`, 1000+event%8999)
	add(`,"ms":`, event%2999)
	dst = append(dst, `,"status":200,"stream":true,"note":"a summary of the quarterly report, for the team in the northern office"}`...)
	return append(append(dst, more...), '}')
}

func timestampNow() string { return time.Now().UTC().Format(time.RFC3339) }

// post sends a request once. If it fails, retryAfter is what the node asks for, or a second.
func (s biller) post(n *cluster.Node, path string, body []byte) (retryAfter time.Duration, err error) {
	request, err := http.NewRequestWithContext(context.Background(), http.MethodPost, "http://"+n.Addresses().HTTP+path, bytes.NewReader(body))
	if err != nil {
		return time.Second, err
	}
	request.Header = http.Header{"Content-Type": {"application/json"}, "Prefer": {"return=minimal"}}
	response, err := s.http.Do(request)
	if err != nil {
		return time.Second, err
	}
	defer func() { _ = response.Body.Close() }()
	text, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s", response.Status, text)
	}
	seconds, _ := strconv.Atoi(response.Header.Get("Retry-After"))
	return time.Duration(max(seconds, 1)) * time.Second, err
}

func isOverload(err error) bool {
	return err != nil && strings.HasPrefix(err.Error(), strconv.Itoa(http.StatusTooManyRequests))
}

// bulkLoad is a number of publishers of batches.
type bulkLoad struct {
	publishers, batch int
	// most, if set, limits the number of events.
	most int
}

// maximalBatch is the largest batch of such events that a node accepts.
const maximalBatch = min(oncelog.MaxBatchEvents, oncelog.MaxBodyBytes/340)

// failures counts requests that failed.
type failures struct {
	count atomic.Int64
	last  atomic.Value
}

func (f *failures) note(err error) {
	f.count.Add(1)
	f.last.Store(err.Error())
}

// total logs the last error, and returns the count.
func (f *failures) total(b *testing.B) float64 {
	if err := f.last.Load(); err != nil {
		b.Log(err)
	}
	return float64(f.count.Load())
}

// bulkResult counts the stored events, and the batches that got another error than 429.
type bulkResult struct {
	stored atomic.Int64
	failures
}

// publishBulk sends batches to some nodes until ctx ends, and completes the batches in progress.
func (s biller) publishBulk(ctx context.Context, load bulkLoad, nodes []*cluster.Node) *bulkResult {
	var publishers sync.WaitGroup
	var begun atomic.Int64
	result := new(bulkResult)
	more := func() bool {
		return ctx.Err() == nil && (load.most == 0 || begun.Add(int64(load.batch)) < int64(load.most+load.batch))
	}
	for i := range load.publishers {
		publishers.Go(func() {
			for more() {
				body, now := make([]byte, 0, 340*load.batch), timestampNow()
				for range load.batch {
					body = s.appendBilled(append(body, ','), now, "")
				}
				body[0] = '['
				if s.postBatch(ctx, nodes[i%len(nodes)], append(body, ']'), result) {
					result.stored.Add(int64(load.batch))
				}
			}
		})
	}
	publishers.Wait()
	return result
}

// postBatch retries a batch until it's stored, or ctx ends.
func (s biller) postBatch(ctx context.Context, n *cluster.Node, body []byte, result *bulkResult) (isStored bool) {
	for {
		retryAfter, err := s.post(n, "/publish/batch", body)
		if err == nil {
			return true
		}
		if !isOverload(err) {
			result.note(err)
		}
		if !sleep.For(ctx, retryAfter) {
			return false
		}
	}
}

// importEvents stores a number of events, and waits until all nodes have them.
func (s biller) importEvents(b *testing.B, events int) {
	s.publishBulk(b.Context(), bulkLoad{publishers: batchers, batch: batchEvents, most: events}, s.Alive())
	s.settle(b)
}

func (s biller) settle(b *testing.B) {
	_, err := s.WaitCaughtUp(b.Context())
	require.NoError(b, err)
}

// probe has the results of checks.
type probe struct {
	latencies
	failures
}

// checkAtFixedTimes sends checks to some nodes in turn until ctx ends, without waiting for the earlier ones, and without
// retries. Every tenth is a hold.
func (s biller) checkAtFixedTimes(ctx context.Context, nodes []*cluster.Node) *probe {
	var checks sync.WaitGroup
	p := new(probe)
	for i, due := 0, time.Now(); sleep.For(ctx, time.Until(due)); i, due = i+1, due.Add(time.Second/checksPerSecond) {
		checks.Go(func() {
			path, more := "/publish", billedLimits
			if i%10 == 9 {
				path, more = "/holds", billedLimits+`,"holder":"h","ttl":1`
			}
			_, err := s.post(nodes[i%len(nodes)], path, s.appendBilled(nil, timestampNow(), more))
			if err != nil {
				p.note(err)
			}
			if !isOverload(err) {
				p.add(time.Since(due))
			}
		})
	}
	checks.Wait()
	return p
}

// millis returns a percentile of the checks' times. A check that got 429 didn't wait, so it doesn't count.
func (p *probe) millis(percentile int) float64 {
	if len(p.all) == 0 {
		return math.NaN()
	}
	slices.Sort(p.all)
	return p.all[len(p.all)*percentile/100].Seconds() * 1000
}
