//go:build long

package benchmarks

import (
	"bytes"
	"context"
	"fmt"
	"io"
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
	"github.com/oncelog/oncelog/httpapi/sleep"
	"github.com/oncelog/oncelog/loadgen"
)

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
	// most, if set, is the number of events after which they stop.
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

// publishBulk sends batches to some nodes until ctx ends, and completes those that it has begun.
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

// millis returns a percentile of the checks, without those that got 429 and so didn't wait.
func (p *probe) millis(percentile int) float64 {
	if len(p.all) == 0 {
		return math.NaN()
	}
	slices.Sort(p.all)
	return p.all[len(p.all)*percentile/100].Seconds() * 1000
}
