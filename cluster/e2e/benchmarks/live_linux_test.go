//go:build long

package benchmarks

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/shellwords"
	"github.com/oncelog/oncelog/internal/sleep"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// Totals and lists while events arrive, and what they cost the writes. Both versions have the same calls of 10,000
// customers, an index and columns, and take turns. All requests go to the leader.
func BenchmarkLiveReads(b *testing.B) {
	now, earlier := nodetest.Program(b), earlierProgram(b)
	b.Run("one-node", func(b *testing.B) { compareLiveReads(b, now, earlier, 1) })
	b.Run("three-nodes", func(b *testing.B) { compareLiveReads(b, now, earlier, 3) })
	b.Run("one-core", func(b *testing.B) { compareLiveReads(b, onOneCore(b, now), onOneCore(b, earlier), 1) })
}

func compareLiveReads(b *testing.B, program, earlierProgram string, nodes int) {
	now, earlier := startLiveLog(b, program, nodes), startLiveLog(b, earlierProgram, nodes)
	// Bulk comes last, because it multiplies the size of the log.
	for _, writes := range []liveWrites{
		{name: "idle"},
		{name: "200", perSecond: 200},
		{name: "2000", perSecond: 2000},
		{name: "singles", publishers: callers, batch: 1},
		bulkWrites,
	} {
		b.Run(writes.name, func(b *testing.B) {
			for _, reads := range []liveReads{
				{name: "none"},
				{"columns", 1, liveLog.totalFromColumns},
				{"scan", 1, liveLog.totalFromBlocks},
				{"customers", 32, liveLog.listOrTotal},
				{"by-id", 1, liveLog.listByID},
				{"by-timestamp", 1, liveLog.listByTimestamp},
			} {
				if reads.readers == 0 && writes.name == "idle" {
					continue
				}
				b.Run(reads.name, func(b *testing.B) {
					compareSides(b, "now", func() turnResult { return now.turn(b, writes, reads) },
						"earlier", func() turnResult { return earlier.turn(b, writes, reads) })
				})
			}
		})
	}
}

// A node in a container with 1 GiB has 200 readers next to bulk, for ONCELOG_LOAD_SECONDS. Eight of them ask for large
// totals. A reader may get 429 or run out of time, but any other error fails the benchmark. Run it with -benchtime 1x.
func BenchmarkCrowdOfReaders(b *testing.B) {
	contained := newContainedLog(b, b.TempDir())
	require.NoError(b, contained.Stop(b.Context()))
	contained.start(b, nodetest.Program(b), "--index", "customer", "--columns", "customer,model,status,input_tokens,usd")
	l := fillLiveLog(b, contained.subject)
	isIndexed := func() bool { return rig.IndexedThrough(b.Context(), contained.node) > uint64(l.events)*99/100 }
	testenv.Eventually(b, isIndexed, rig.Patience, 100*time.Millisecond)

	var rejected failures
	loads := map[string]*workload{"events/s": l.pricedCalls(batchers, batchEvents, liveInterval)}
	for _, reads := range []liveReads{
		{"columns/s", 4, liveLog.totalFromColumns},
		{"scans/s", 4, liveLog.totalFromBlocks},
		{"customers/s", 160, liveLog.listOrTotal},
		{"by-timestamp/s", 32, liveLog.listByTimestamp},
	} {
		loads[reads.name] = l.connected(reads.readers, 1, func(c *bareConn) error {
			err := reads.read(l, c)
			for ; isOverload(err) || errors.Is(err, errShortPage); err = reads.read(l, c) {
				rejected.note(err)
			}
			return err
		})
	}
	ctx, cancel := context.WithTimeout(b.Context(), time.Duration(benchSize(b, loadVariable, 60))*time.Second)
	defer cancel()
	var running errgroup.Group
	for _, w := range loads {
		running.Go(func() error { return w.run(ctx) })
	}
	require.NoError(b, running.Wait())

	for unit, w := range loads {
		b.ReportMetric(w.rate(), unit)
	}
	status, err := contained.process.NewStatus()
	require.NoError(b, err)
	b.ReportMetric(float64(status.VmHWM>>20), "MiB-peak")
	b.ReportMetric(rejected.total(b), "rejected")
	b.ReportMetric(0, "ns/op")
	contained.stop(b, "TERM")
}

// onOneCore returns a script that runs the program on the first core.
func onOneCore(b *testing.B, program string) string {
	script := filepath.Join(b.TempDir(), "one-core")
	nodetest.WriteScript(b, script, "exec "+shellwords.Join([]string{"taskset", "--cpu-list", "0", program})+` "$@"`)
	return script
}

// liveWrites are either single events at fixed times, or publishers that send as fast as they can.
type liveWrites struct {
	name              string
	perSecond         int
	publishers, batch int
}

var bulkWrites = liveWrites{name: "bulk", publishers: batchers, batch: batchEvents}

// liveReads are readers that each repeat a read as fast as they can.
type liveReads struct {
	name    string
	readers int
	read    func(liveLog, *bareConn) error
}

// liveInterval is the time between the timestamps of two events.
const liveInterval = time.Second

// liveLog is a cluster with an index and columns.
type liveLog struct {
	*subject
	// events is how many events it had at first. A large total covers that many of the newest.
	events int64
}

func startLiveLog(b *testing.B, program string, nodes int) liveLog {
	l := fillLiveLog(b, startSubject(b, program, nodes, sixColumns, `index = ["customer"]`))
	l.awaitColumns(b)
	return l
}

func fillLiveLog(b *testing.B, s *subject) liveLog {
	w := s.pricedCalls(batchers, batchEvents, liveInterval)
	w.most = int64(benchSize(b, eventsVariable, 3_000_000))
	require.NoError(b, w.run(b.Context()))
	return liveLog{s, w.most}
}

// turn reads for a turn. A page that ran out of time doesn't count. The writes begin a little earlier,
// and continue until the last read is complete.
func (l liveLog) turn(b *testing.B, writes liveWrites, reads liveReads) turnResult {
	ctx, stop := context.WithCancel(b.Context())
	defer stop()
	var writing errgroup.Group
	var result turnResult
	writing.Go(func() (err error) {
		result, err = l.write(ctx, writes)
		return err
	})
	sleep.For(ctx, turnLength(b)/20)
	var late atomic.Int64
	reading := l.connected(reads.readers, 1, func(c *bareConn) error {
		err := reads.read(l, c)
		if errors.Is(err, errShortPage) {
			late.Add(1)
			return nil
		}
		return err
	})
	if reads.readers > 0 {
		reading.runFor(b, turnLength(b))
	} else {
		sleep.For(ctx, turnLength(b))
	}
	stop()
	require.NoError(b, writing.Wait())
	if reads.readers > 0 {
		result["reads/s"] = reading.rate() * (1 - float64(late.Load())/float64(reading.count.Load()))
	}
	if writes.name != "idle" {
		result["unindexed"] = l.unindexed(b)
	}
	if writes == bulkWrites {
		l.awaitColumns(b) // or the other version would pay for them
	}
	return result
}

// unindexed returns how many events the leader's index files lack.
func (l liveLog) unindexed(b *testing.B) float64 {
	leader, err := l.Leader(b.Context())
	require.NoError(b, err)
	return float64(l.sent.Load()) - float64(rig.IndexedThrough(b.Context(), leader))
}

// write publishes until ctx ends.
func (l liveLog) write(ctx context.Context, writes liveWrites) (turnResult, error) {
	switch {
	case writes.perSecond > 0:
		return l.writeAtFixedTimes(ctx, time.Second/time.Duration(writes.perSecond))
	case writes.publishers > 0:
		w := l.pricedCalls(writes.publishers, writes.batch, liveInterval)
		err := w.run(ctx)
		return turnResult{"events/s": w.rate()}, err
	}
	return turnResult{}, nil
}

// writeAtFixedTimes sends single events without waiting for the earlier ones. A write's time begins when it's due.
func (l liveLog) writeAtFixedTimes(ctx context.Context, interval time.Duration) (turnResult, error) {
	schedule := make(chan time.Time)
	var times probe
	publishers := l.connected(callers, 1, func(c *bareConn) error {
		select {
		case due := <-schedule:
			err := c.post("/publish", func(dst []byte) []byte { return appendPricedCall(dst, l.sent.Add(1), liveInterval) })
			times.add(time.Since(due))
			return err
		case <-ctx.Done():
			return nil
		}
	})
	var publishing errgroup.Group
	publishing.Go(func() error { return publishers.run(ctx) })
	for due := time.Now().Add(20 * time.Millisecond); sleep.For(ctx, time.Until(due)); due = due.Add(interval) {
		select {
		case schedule <- due:
		case <-ctx.Done():
		}
	}
	err := publishing.Wait()
	return turnResult{"ms-p50": times.millis(50), "ms-p99": times.millis(99)}, err
}

const usdByModel = "/aggregate?topic=" + rig.UsageTopic + "&by=model&sum=usd"

func (l liveLog) totalFromColumns(c *bareConn) error { return l.largeTotal(c, "") }

// totalFromBlocks has a condition on a field without a column.
func (l liveLog) totalFromBlocks(c *bareConn) error { return l.largeTotal(c, "&where=event_id") }

func (l liveLog) largeTotal(c *bareConn, more string) error {
	after := strconv.FormatInt(l.sent.Load()-l.events, 10)
	return c.getRows(usdByModel+"&after="+after+more, models)
}

func (liveLog) listByID(c *bareConn) error        { return listNewest(c, "-id") }
func (liveLog) listByTimestamp(c *bareConn) error { return listNewest(c, "-timestamp") }

func (l liveLog) listOrTotal(c *bareConn) error {
	if rand.IntN(2) == 0 {
		return l.listByID(c)
	}
	return c.getRows(usdByModel+anyCustomer(), models)
}

func listNewest(c *bareConn, order string) error {
	return c.getRows("/events?topic="+rig.UsageTopic+"&limit=50&order="+order+anyCustomer(), 50)
}

func anyCustomer() string { return "&where=customer=c" + strconv.Itoa(rand.IntN(manyCustomers)) }

// errShortPage is what a list returns if the node's time limit has ended its search.
var errShortPage = errors.New("the page isn't full")

// getRows returns an error unless the response has a number of events, or of rows by model.
func (c *bareConn) getRows(target string, want int) error {
	c.request = fmt.Appendf(c.request[:0], "GET %s HTTP/1.1\r\nHost: %s\r\n\r\n", target, c.host)
	if err := c.exchange(); err != nil {
		return err
	}
	got := bytes.Count(c.text.Bytes(), []byte(`"model":"m`))
	switch {
	case got < want && strings.HasPrefix(target, "/events"):
		return errShortPage
	case got != want:
		return fmt.Errorf("%s: %d rows instead of %d: %.500s", target, got, want, &c.text)
	}
	return nil
}
