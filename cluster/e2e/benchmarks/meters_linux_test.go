//go:build long

package benchmarks

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	pgx "github.com/jackc/pgx/v5"
	"github.com/prometheus/procfs"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/sleep"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
	"github.com/oncelog/oncelog/internal/testkit/postgrestest"
)

// The benchmarks of meters run their loads in turns, so that a busy machine slows all of them alike.
// -benchtime sets the number of rounds:
//
//	go test -tags long ./cluster/e2e/benchmarks -run '^$' -bench Meter -benchtime 5x -timeout 0
//
// These variables change their sizes.
const (
	turnVariable   = "ONCELOG_TURN_MS" // the length of a turn: 2,000
	nodesVariable  = "ONCELOG_NODES"   // 3
	eventsVariable = "ONCELOG_EVENTS"  // of the large log: 20 million
)

const (
	callers       = 64
	manyCustomers = 10_000
	// Four publishers send batches of 1,000 events.
	batchers, batchEvents = 4, 1000
	// plenty is a limit that no benchmark reaches, so each check also stores an event.
	plenty = "1000000000000"
	// usageTime is the timestamp of all events.
	usageTime = "2026-03-10T00:00:00Z"
)

var tokensMeter = oncelog.Meter{
	Name: "tokens", Topics: []string{rig.UsageTopic}, Sum: "tokens", By: []string{"customer"}, Window: "month",
}

// Checks against limits from 64 callers, next to a PostgreSQL that makes the same promises on one disk.
func BenchmarkMeterNextToPostgres(b *testing.B) {
	s, conns := startSubject(b, nodetest.Program(b), 3), startPostgres(b, fmt.Sprintf(allowancesSQL, manyCustomers))
	s.create(b, tokensMeter)
	oneSQL, oneHTTP, oneGo := sqlLoad(conns, 1), s.singles(1, plenty), s.calls(1, plenty)
	manySQL, manyGo := sqlLoad(conns, manyCustomers), s.calls(manyCustomers, plenty)
	inTurns(b, oneSQL, oneHTTP, oneGo, manySQL, manyGo)
	reportRatio(b, "one-http", oneHTTP, "one-postgres", oneSQL)
	reportRatio(b, "one-go", oneGo, "one-postgres", oneSQL)
	reportRatio(b, "many-go", manyGo, "many-postgres", manySQL)
}

// Single events with a limit, next to the same events without one.
func BenchmarkMeterLimit(b *testing.B) {
	s := startSubject(b, nodetest.Program(b), 3)
	s.create(b, tokensMeter)
	limited, plain := s.singles(manyCustomers, plenty), s.singles(manyCustomers, "")
	inTurns(b, limited, plain)
	reportRatio(b, "limit", limited, "plain", plain)
}

// A cluster without meters and holds, next to one of the last release.
func BenchmarkMeterUnused(b *testing.B) {
	for name, newWorkload := range map[string]func(*testing.B, *subject) *workload{
		"batches": func(_ *testing.B, s *subject) *workload { return s.batches(manyCustomers) },
		"singles": func(_ *testing.B, s *subject) *workload { return s.singles(manyCustomers, "") },
		"totals": func(b *testing.B, s *subject) *workload {
			s.fill(b, manyCustomers, 300_000)
			return reading(func(ctx context.Context, where []string) (oncelog.Totals, error) {
				a := tokensMeter.Aggregation()
				a.Where = where
				return s.log.Aggregate(ctx, a, oncelog.Linearizable)
			})
		},
	} {
		b.Run(name, func(b *testing.B) {
			now := newWorkload(b, startSubject(b, nodetest.Program(b), 3))
			earlier := newWorkload(b, startSubject(b, earlierProgram(b), 3))
			inTurns(b, now, earlier)
			reportRatio(b, "now", now, "earlier", earlier)
		})
	}
}

// A meter is built over a large log while publishing continues. Then one customer's month is read from the
// meter, by a scan, and from the meter of a log that is a tenth as long.
func BenchmarkMeterOfALargeLog(b *testing.B) {
	events, turn := benchSize(b, eventsVariable, 20_000_000), turnLength(b)
	large, small := startSubject(b, nodetest.Program(b), 3), startSubject(b, nodetest.Program(b), 3)
	small.create(b, tokensMeter)
	small.fill(b, manyCustomers, events/10)
	large.fill(b, manyCustomers, events)

	// Building can't take turns. So that the log doesn't grow too much, publishing stops after ten turns.
	before, during, term := large.batches(manyCustomers), large.batches(manyCustomers), large.term(b)
	before.runFor(b, 5*turn)
	building, built := context.WithTimeout(b.Context(), 10*turn)
	var publishing errgroup.Group
	publishing.Go(func() error { return during.run(building) })
	begin := time.Now()
	large.create(b, tokensMeter)
	took := time.Since(begin)
	built()
	require.NoError(b, publishing.Wait())
	elections := large.term(b) - term

	month := tokensMeter.Aggregation()
	month.Topics, month.Before = tokensMeter.Topics, uint64(events+1)
	scan := reading(func(ctx context.Context, where []string) (oncelog.Totals, error) {
		month.Where = where
		return large.log.Aggregate(ctx, month, oncelog.Linearizable)
	})
	fromLarge, fromSmall := reading(large.month), reading(small.month)
	inTurns(b, fromLarge, fromSmall, scan)
	reportRatio(b, "building", during, "before", before)
	b.ReportMetric(took.Seconds(), "s-to-build")
	b.ReportMetric(float64(elections), "elections")
	reportRatio(b, "meter", fromLarge, "scan", scan)
	reportRatio(b, "meter", fromLarge, "small-meter", fromSmall)
}

// peakMiB returns the most memory that a node has used.
func (s *subject) peakMiB(b *testing.B) float64 {
	var peak uint64
	for _, n := range s.Alive() {
		p, err := procfs.NewProc(n.PID())
		require.NoError(b, err)
		status, err := p.NewStatus()
		require.NoError(b, err)
		peak = max(peak, status.VmHWM)
	}
	return float64(peak) / (1 << 20)
}

func benchSize(b *testing.B, variable string, otherwise int) int {
	n, err := strconv.Atoi(cmp.Or(os.Getenv(variable), strconv.Itoa(otherwise)))
	require.NoError(b, err, variable)
	return n
}

func turnLength(b *testing.B) time.Duration {
	return time.Duration(benchSize(b, turnVariable, 2000)) * time.Millisecond
}

// workload is something that several workers do as fast as they can. It adds up what they get done.
type workload struct {
	workers int
	// work does it while more returns true. size is what each time counts for.
	work func(ctx context.Context, worker int, more func() bool) error
	size int
	// most, if set, is the count at which the workers stop.
	most int64

	count atomic.Int64
	took  time.Duration
}

// run works until ctx ends, and completes the requests that have begun.
func (w *workload) run(ctx context.Context) error {
	more := func() bool {
		if ctx.Err() != nil || w.most > 0 && w.count.Load() >= w.most {
			return false
		}
		w.count.Add(int64(w.size))
		return true
	}
	var workers errgroup.Group
	begin := time.Now()
	for i := range w.workers {
		workers.Go(func() error { return w.work(context.WithoutCancel(ctx), i, more) })
	}
	err := workers.Wait()
	w.took += time.Since(begin)
	return err
}

func (w *workload) runFor(b *testing.B, length time.Duration) {
	ctx, cancel := context.WithTimeout(b.Context(), length)
	defer cancel()
	require.NoError(b, w.run(ctx))
}

func (w *workload) rate() float64 { return float64(w.count.Load()) / w.took.Seconds() }

// inTurns runs each workload once per round. Every other round is in reverse order, and a pause follows
// each turn, because compactions continue for a while.
func inTurns(b *testing.B, all ...*workload) {
	for turn := turnLength(b); b.Loop(); slices.Reverse(all) {
		for _, w := range all {
			w.runFor(b, turn)
			sleep.For(b.Context(), turn/8)
		}
	}
}

// reportRatio reports the rates of two workloads, and their ratio.
func reportRatio(b *testing.B, name string, w *workload, otherName string, other *workload) {
	b.ReportMetric(w.rate(), name+"/s")
	b.ReportMetric(other.rate(), otherName+"/s")
	b.ReportMetric(w.rate()/other.rate(), name+"/"+otherName)
}

// subject is a cluster to measure.
type subject struct {
	*cluster.Cluster
	log *client.Client
	// leader is the HTTP address of the node that led at the start.
	leader string
	// sent is the number of the last event.
	sent atomic.Int64
}

// startSubject starts a cluster. settings are lines of its configuration file.
func startSubject(b *testing.B, program string, nodes int, settings ...string) *subject {
	options := cluster.Options{Nodes: benchSize(b, nodesVariable, nodes), Timeout: rig.Patience, Dir: b.TempDir()}
	if len(settings) > 0 { // rig.OwnProgram takes no file
		options.Config = filepath.Join(options.Dir, "oncelog.toml")
		require.NoError(b, os.WriteFile(options.Config, []byte(strings.Join(settings, "\n")), 0o600))
	}
	return startSubjectWith(b, program, options)
}

func startSubjectWith(b *testing.B, program string, options cluster.Options) *subject {
	options.SlowHandover = true
	c, err := cluster.StartProcesses(b.Context(), program, options)
	require.NoError(b, err)
	b.Cleanup(func() { require.NoError(b, c.Close()) })
	log, err := c.Client()
	require.NoError(b, err)
	b.Cleanup(log.Close)
	leader, err := c.Leader(b.Context())
	require.NoError(b, err)
	return &subject{Cluster: c, log: log, leader: leader.Addresses().HTTP}
}

// create creates a meter, and waits until it's ready.
func (s *subject) create(b *testing.B, m oncelog.Meter) {
	_, err := s.log.CreateMeter(b.Context(), m)
	require.NoError(b, err)
	_, err = s.log.AwaitMeter(b.Context(), m.Name, nil)
	require.NoError(b, err)
}

func (s *subject) term(b *testing.B) uint64 {
	view, err := s.log.Cluster(b.Context())
	require.NoError(b, err)
	return view.Term
}

// customerOf returns an event's customer. The factor is a prime, so all customers take turns, out of order.
func customerOf(event int64, customers int) string {
	return "c" + strconv.FormatInt(event*15_485_863%int64(customers), 10)
}

func appendUsage(dst []byte, event int64, customers int) []byte {
	dst = append(append(dst, `{"customer":"`...), customerOf(event, customers)...)
	return append(strconv.AppendInt(append(dst, `","model":"medium","status":200,"tokens":`...), event%997, 10), '}')
}

// appendNext appends the next event as JSON, with a limit unless that is "".
func (s *subject) appendNext(dst []byte, customers int, limit string) []byte {
	return appendEvent(dst, s.sent.Add(1), customers, limit)
}

func appendEvent(dst []byte, event int64, customers int, limit string) []byte {
	dst = strconv.AppendInt(append(dst, `{"topic":"`+rig.UsageTopic+`","event_id":"r`...), event, 10)
	dst = appendUsage(append(dst, `","timestamp":"`+usageTime+`","source":"api","payload":`...), event, customers)
	if limit != "" {
		dst = append(append(append(dst, `,"limits":{"tokens":`...), limit...), '}')
	}
	return append(dst, '}')
}

// singles publishes one event per request.
func (s *subject) singles(customers int, limit string) *workload {
	return s.posting(callers, 1, "/publish", func(dst []byte) []byte { return s.appendNext(dst, customers, limit) })
}

func (s *subject) batches(customers int) *workload {
	return s.posting(batchers, batchEvents, "/publish/batch", func(dst []byte) []byte {
		for range batchEvents {
			dst = s.appendNext(append(dst, ','), customers, "")
		}
		dst[0] = '['
		return append(dst, ']')
	})
}

// fill publishes at least that number of events.
func (s *subject) fill(b *testing.B, customers, events int) *workload {
	w := s.batches(customers)
	w.most = int64(events)
	require.NoError(b, w.run(b.Context()))
	return w
}

// posting has each worker send requests to one path.
func (s *subject) posting(workers, size int, path string, appendBody func([]byte) []byte) *workload {
	return s.connected(workers, size, func(c *bareConn) error { return c.post(path, appendBody) })
}

// connected has each worker repeat some requests, on its own connection to the leader.
func (s *subject) connected(workers, size int, requests func(*bareConn) error) *workload {
	return &workload{workers: workers, size: size, work: func(ctx context.Context, _ int, more func() bool) error {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", s.leader)
		if err != nil {
			return err
		}
		defer func() { _ = conn.Close() }()
		for c := (&bareConn{Conn: conn, host: s.leader, responses: bufio.NewReader(conn)}); err == nil && more(); {
			err = requests(c)
		}
		return err
	}}
}

// bareConn does without an [http.Client], which would take much of the CPU from the nodes.
type bareConn struct {
	net.Conn
	host          string
	responses     *bufio.Reader
	body, request []byte
	text          bytes.Buffer
}

// post sends a request, and returns an error unless the response has the status 200.
func (c *bareConn) post(path string, appendBody func([]byte) []byte) error {
	const head = "POST %s HTTP/1.1\r\nHost: %s\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n"
	c.body = appendBody(c.body[:0])
	c.request = append(fmt.Appendf(c.request[:0], head, path, c.host, len(c.body)), c.body...)
	return c.exchange()
}

// exchange sends the request, and reads the response's body into text.
func (c *bareConn) exchange() error {
	if _, err := c.Write(c.request); err != nil {
		return err
	}
	res, err := http.ReadResponse(c.responses, nil)
	if err != nil {
		return err
	}
	defer func() { _ = res.Body.Close() }()
	c.text.Reset()
	if _, err = io.Copy(&c.text, res.Body); res.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", res.Status, &c.text)
	}
	return err
}

// calls publishes events with a limit through one Go client.
func (s *subject) calls(customers int, limit string) *workload {
	return &workload{workers: callers, size: 1, work: func(ctx context.Context, _ int, more func() bool) (err error) {
		e := oncelog.Event{Topic: rig.UsageTopic, Source: "api", Limits: oncelog.Limits{"tokens": json.Number(limit)}}
		for e.Timestamp, err = time.Parse(time.RFC3339, usageTime); err == nil && more(); {
			event := s.sent.Add(1)
			e.EventID, e.Payload = fmt.Sprint("r", event), appendUsage(e.Payload[:0], event, customers)
			_, err = s.log.Publish(ctx, e)
		}
		return err
	}}
}

func (s *subject) month(ctx context.Context, where []string) (oncelog.Totals, error) {
	at, _ := time.Parse(time.RFC3339, usageTime)
	return s.log.MeterTotals(ctx, tokensMeter.Name, oncelog.MeterQuery{Where: where, At: at}, oncelog.Linearizable)
}

// reading reads the month of one customer after another.
func reading(read func(ctx context.Context, where []string) (oncelog.Totals, error)) *workload {
	var event int64
	return &workload{workers: 1, size: 1, work: func(ctx context.Context, _ int, more func() bool) error {
		for more() {
			event++
			totals, err := read(ctx, []string{"customer=" + customerOf(event, manyCustomers)})
			if err != nil || len(totals.Rows) != 1 {
				return cmp.Or(err, fmt.Errorf("%d rows for one customer's month", len(totals.Rows)))
			}
		}
		return nil
	}}
}

const allowancesSQL = `
CREATE TABLE requests (id text PRIMARY KEY);
CREATE TABLE totals (customer text PRIMARY KEY, total bigint NOT NULL);
INSERT INTO totals SELECT 'c' || n, 0 FROM generate_series(0, %d - 1) n;
CREATE FUNCTION spend(request text, spender text, amount bigint, most bigint, OUT after bigint) AS $$
BEGIN
	INSERT INTO requests VALUES (request) ON CONFLICT DO NOTHING;
	IF FOUND THEN
		UPDATE totals SET total = total + amount WHERE customer = spender AND total + amount <= most
		RETURNING total INTO after;
	END IF;
END $$ LANGUAGE plpgsql;
ANALYZE`

// startPostgres starts a durable PostgreSQL with a schema, and returns a connection per caller.
func startPostgres(b *testing.B, schema string) (conns []*pgx.Conn) {
	server := postgrestest.New(b)
	server.Query(schema)
	server.Set("fsync", "on")
	for range callers {
		conn, err := pgx.Connect(b.Context(), server.Database)
		require.NoError(b, err)
		b.Cleanup(func() { require.NoError(b, conn.Close(context.WithoutCancel(b.Context()))) })
		conns = append(conns, conn)
	}
	return conns
}

func sqlLoad(conns []*pgx.Conn, customers int) *workload {
	var sent atomic.Int64
	return &workload{workers: callers, size: 1, work: func(ctx context.Context, i int, more func() bool) (err error) {
		for err == nil && more() {
			var total int64 // it can't be null, so a duplicate or a refusal is an error
			event := sent.Add(1)
			err = conns[i].QueryRow(ctx, "SELECT spend($1, $2, $3, "+plenty+")",
				fmt.Sprint(customers, "r", event), customerOf(event, customers), event%997).Scan(&total)
		}
		return err
	}}
}
