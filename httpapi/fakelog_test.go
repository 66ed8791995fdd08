package httpapi_test

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi"
	"github.com/oncelog/oncelog/internal/testkit/apitest"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

func TestMain(m *testing.M) {
	testenv.SetParallel(8)
	goleak.VerifyTestMain(m)
}

// noMeters panics at each call that a test doesn't implement.
type noMeters = httpapi.Meters

// fakeLog is a log in memory. A test can replace its results.
type fakeLog struct {
	noMeters
	apitest.Log
	mu         sync.Mutex
	records    []oncelog.Record
	ids        map[oncelog.Key]uint64
	received   uint64
	duplicates uint64
	calls      []int // the number of events of each Publish
	backup     string
	backups    atomic.Int64 // backups that are open

	admitErr    func(size int64, timeout time.Duration) error
	publishErr  func(ctx context.Context, events []oncelog.Event) error
	eventsErr   func(ctx context.Context, n int) error // before the n-th record
	operateErr  error
	frames      chan oncelog.Frame
	operations  atomic.Int64 // calls that change the cluster
	consistency []oncelog.Consistency
	noQuorum    atomic.Bool   // linearizable reads fail
	slow        time.Duration // how long reads in id order take, and reads of rows
	awaitErr    error         // the result of Await where there is no event
	added       chan struct{} // closed at the next event; nil while nobody waits
	removed     uint64        // the last event that retention has removed
	kept        uint64        // an event before that, which is left
	afterRead   func()        // called after each read of events
	afterGap    func()        // called after each read that reports a gap
	rules       map[string]oncelog.RetentionRule
	durable     fakeConsumers
	schema      oncelog.Schema // the only one, unless it has no topic
	erasures    []oncelog.Erasure
}

func (l *fakeLog) Admit(size int64, timeout time.Duration) error {
	if l.admitErr != nil {
		return l.admitErr(size, timeout)
	}
	return nil
}

func (l *fakeLog) Publish(ctx context.Context, events []oncelog.Event) ([]oncelog.Receipt, error) {
	if l.publishErr != nil {
		if err := l.publishErr(ctx, events); err != nil {
			if errors.Is(err, oncelog.ErrQueueFull) {
				clear(events) // as a node does if they have waited in its queue
			}
			return nil, err
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.calls = append(l.calls, len(events))
	var receipts []oncelog.Receipt
	for i := range events {
		receipts = append(receipts, l.add(&events[i]))
	}
	clear(events) // as a node does
	return receipts, nil
}

func (l *fakeLog) add(e *oncelog.Event) oncelog.Receipt {
	l.received++
	if id, known := l.ids[e.Key()]; known {
		l.duplicates++
		conflict := !bytes.Equal(l.records[id-1].Payload, e.Payload)
		return oncelog.Receipt{Key: e.Key(), Status: oncelog.Duplicate, ID: id, Conflict: conflict}
	}
	id := uint64(len(l.records) + 1)
	l.records = append(l.records, oncelog.Record{ID: id, Event: *e, ProcessedAt: time.Unix(1766126176, 5).UTC()})
	if l.ids == nil {
		l.ids = map[oncelog.Key]uint64{}
	}
	l.ids[e.Key()] = id
	if l.added != nil {
		close(l.added)
		l.added = nil
	}
	return oncelog.Receipt{Key: e.Key(), Status: oncelog.Stored, ID: id}
}

func (l *fakeLog) PublishWebhook(ctx context.Context, events []oncelog.Event) ([]oncelog.Receipt, error) {
	return l.Publish(ctx, events)
}

func (l *fakeLog) Enqueue(ctx context.Context, events []oncelog.Event) error {
	_, err := l.Publish(ctx, events)
	return err
}

func (l *fakeLog) Events(ctx context.Context, q oncelog.Query, c oncelog.Consistency) iter.Seq2[oncelog.Record, error] {
	l.mu.Lock()
	removed := l.removed
	all := slices.DeleteFunc(slices.Clone(l.records), func(r oncelog.Record) bool { return r.ID <= removed && r.ID != l.kept })
	l.consistency = append(l.consistency, c)
	l.mu.Unlock()
	slices.SortFunc(all, func(a, b oncelog.Record) int { return compare(q.Order, &a, &b) })
	if from := (oncelog.Record{ID: q.From.ID, Event: oncelog.Event{Timestamp: q.From.Timestamp}}); from.ID > 0 {
		all = slices.DeleteFunc(all, func(r oncelog.Record) bool { return compare(q.Order, &r, &from) <= 0 })
	}
	return func(yield func(oncelog.Record, error) bool) {
		if c == oncelog.Linearizable && l.noQuorum.Load() {
			yield(oncelog.Record{}, oncelog.ErrUnavailable)
			return
		}
		if from := max(q.Whole, q.After+1); q.Whole > 0 && from <= removed {
			yield(oncelog.Record{}, &oncelog.TrimmedError{From: from, First: removed + 1})
			if l.afterGap != nil {
				l.afterGap()
			}
			return
		}
		if l.afterRead != nil {
			defer l.afterRead()
		}
		if q.Order == oncelog.ByID && q.Before != 1 {
			time.Sleep(l.slow)
		}
		n := 0
		for _, r := range all {
			if !matches(&q, &r) {
				continue
			}
			if q.Limit > 0 && n == q.Limit {
				return
			}
			if l.eventsErr != nil {
				if err := l.eventsErr(ctx, n); err != nil {
					yield(oncelog.Record{}, err)
					return
				}
			}
			n++
			if !yield(r, nil) {
				return
			}
		}
		if n == 0 && l.eventsErr != nil {
			if err := l.eventsErr(ctx, n); err != nil {
				yield(oncelog.Record{}, err)
			}
		}
	}
}

// Await returns at each new event.
func (l *fakeLog) Await(ctx context.Context, _ oncelog.Query, after uint64) (uint64, error) {
	for {
		l.mu.Lock()
		if l.added == nil {
			l.added = make(chan struct{})
		}
		last, added := uint64(len(l.records)), l.added
		l.mu.Unlock()
		if last > after || ctx.Err() != nil {
			return last, nil
		}
		if l.awaitErr != nil {
			return last, l.awaitErr
		}
		select {
		case <-added:
		case <-ctx.Done():
		}
	}
}

func compare(order oncelog.Order, a, b *oncelog.Record) int {
	switch order {
	case oncelog.ByIDDescending:
		return cmp.Compare(b.ID, a.ID)
	case oncelog.ByTime:
		return cmp.Or(a.Timestamp.Compare(b.Timestamp), cmp.Compare(a.ID, b.ID))
	case oncelog.ByTimeDescending:
		return cmp.Or(b.Timestamp.Compare(a.Timestamp), cmp.Compare(a.ID, b.ID))
	case oncelog.ByID:
	}
	return cmp.Compare(a.ID, b.ID)
}

func matches(q *oncelog.Query, r *oncelog.Record) bool {
	return (len(q.Topics) == 0 || slices.Contains(q.Topics, r.Topic)) && (q.Allowed == nil || q.Allowed.Match(r.Topic)) &&
		(q.EventID == "" || q.EventID == r.EventID) && (q.Source == "" || q.Source == r.Source) &&
		r.ID > q.After && (q.Before == 0 || r.ID < q.Before) &&
		!r.Timestamp.Before(q.Since) && (q.Until.IsZero() || r.Timestamp.Before(q.Until))
}

func (l *fakeLog) Stats(_ context.Context, c oncelog.Consistency) (oncelog.Stats, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.consistency = append(l.consistency, c)
	return oncelog.Stats{
		Received: l.received, Unique: uint64(len(l.records)), Duplicates: l.duplicates, Node: "n1", Leader: "n2", Term: 3,
		AppliedIndex: 7, Digest: "sha256:00", Uptime: 1500 * time.Millisecond,
		Topics: []oncelog.TopicStats{{Topic: "order", Count: 2, LastID: 2, Retained: 2, Bytes: 100, FirstID: 1}},
	}, l.operateErr
}

// remove removes all events up to the id last.
func (l *fakeLog) remove(last uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.removed = last
}

func (l *fakeLog) Retention(context.Context) (rules []oncelog.RetentionRule, _ error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, topic := range slices.Sorted(maps.Keys(l.rules)) {
		rules = append(rules, l.rules[topic])
	}
	return rules, l.operateErr
}

func (l *fakeLog) SetRetention(_ context.Context, r oncelog.RetentionRule) error {
	l.operations.Add(1)
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.rules == nil {
		l.rules = make(map[string]oncelog.RetentionRule)
	}
	l.rules[r.Topic] = r
	return l.operateErr
}

func (l *fakeLog) RemoveRetention(_ context.Context, topic string) error {
	l.operations.Add(1)
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, ok := l.rules[topic]; !ok {
		return oncelog.ErrNotFound
	}
	delete(l.rules, topic)
	return nil
}

func (l *fakeLog) Cluster(context.Context) (oncelog.Cluster, error) {
	at, leader := time.Unix(1, 0), oncelog.Member{Name: "n2", Role: oncelog.Leader, Status: oncelog.Alive}
	leader.Conflicts = &oncelog.ConflictStatus{Topics: []oncelog.TopicConflicts{{Topic: "order", Count: 1, At: at, Position: 1}}}
	backup := &oncelog.BackupStatus{Place: "/mnt/backups", VerifiedAt: at}
	return oncelog.Cluster{ID: "c", Leader: "n2", Term: 3, Nodes: []oncelog.Member{leader}, Backup: backup}, l.operateErr
}

// Watch yields the frames that the test sends to frames.
func (l *fakeLog) Watch(ctx context.Context) (oncelog.History, iter.Seq[oncelog.Frame]) {
	past := oncelog.History{Samples: []oncelog.Sample{{Second: 7, Leader: "n2"}}}
	return past, func(yield func(oncelog.Frame) bool) {
		for {
			select {
			case f := <-l.frames:
				if !yield(f) {
					return
				}
			case <-ctx.Done():
				return
			}
		}
	}
}

func (l *fakeLog) Ready(context.Context) error { return l.operateErr }

func (l *fakeLog) TransferLeadership(_ context.Context, to string) (string, error) {
	l.operations.Add(1)
	return cmp.Or(to, "n9"), l.operateErr
}

func (l *fakeLog) Leave(_ context.Context, node string, force bool) (oncelog.Departure, error) {
	l.operations.Add(1)
	if node == "n1" && !force {
		return oncelog.Departure{}, fmt.Errorf("%w: it is the last voter", oncelog.ErrRefused)
	}
	return oncelog.Departure{Name: node, ID: "id", Voters: 3, FailureTolerance: 1}, l.operateErr
}

// The fake log refuses these calls. Package node tests what they do.

func (*fakeLog) Unfence(context.Context, bool) (oncelog.Unfenced, error) {
	return oncelog.Unfenced{}, oncelog.ErrRefused
}

func (*fakeLog) Dismiss(context.Context, []string) ([]oncelog.LostChange, error) {
	return nil, oncelog.ErrRefused
}

func (*fakeLog) Audit(context.Context) (oncelog.Audit, error) {
	return oncelog.Audit{}, oncelog.ErrRefused
}

func (*fakeLog) RemoveThresholds(context.Context, string) error { return oncelog.ErrRefused }

// Scan finds nothing. A fakeScanner computes totals.
func (*fakeLog) Scan(_ context.Context, _ oncelog.Aggregation, use func(oncelog.Totals, iter.Seq[oncelog.Row]) error) error {
	return use(oncelog.Totals{}, slices.Values([]oncelog.Row(nil)))
}

// fill stores n events and returns the log.
func (l *fakeLog) fill(n int, payload string) *fakeLog {
	for i := range n {
		l.add(&oncelog.Event{
			Topic: []string{"order", "login"}[i%2], EventID: "e" + strings.Repeat("x", i%7) + time.Duration(i).String(), Source: "test",
			Timestamp: time.Date(2025, 12, 19, 0, 0, i, 0, time.UTC), Payload: []byte(payload),
		})
	}
	return l
}

// serve runs a server until the test ends and returns its address.
func serve(t *testing.T, log *fakeLog, change ...func(*httpapi.Config)) string {
	t.Helper()
	s, l := listen(t, log, change...)
	return serveOn(t, s, l)
}

func serveOn(t *testing.T, s *httpapi.Server, l net.Listener) string {
	t.Helper()
	done := make(chan error)
	go func() { done <- s.Serve(l) }()
	t.Cleanup(func() {
		http.DefaultClient.CloseIdleConnections()
		// A handler that never ends fails the test, not the whole run.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(t.Context()), time.Minute)
		defer cancel()
		require.NoError(t, s.Shutdown(ctx))
		require.NoError(t, <-done)
	})
	return "http://" + l.Addr().String()
}

// listen returns a server and a port for it. On a busy machine, clients can be silent for longer
// than the server allows by default.
func listen(t testing.TB, log *fakeLog, change ...func(*httpapi.Config)) (*httpapi.Server, net.Listener) {
	t.Helper()
	patient := func(c *httpapi.Config) { c.StallTimeout = time.Minute }
	s := newServer(t, log, append([]func(*httpapi.Config){patient}, change...)...)
	var lc net.ListenConfig
	l, err := lc.Listen(t.Context(), "tcp", "127.0.0.1:0")
	require.NoError(t, err)
	return s, l
}

func newServer(t testing.TB, log *fakeLog, change ...func(*httpapi.Config)) *httpapi.Server {
	t.Helper()
	cfg := httpapi.Config{Log: log, Consumers: log, Meters: log, Schemas: log, OnBackupReport: func(bool) error { return nil }, OnExportReport: func(string, bool) error { return nil }, Node: "n1", Names: []string{"x", "example.com"}, Logger: slog.New(slog.DiscardHandler)}
	for _, f := range change {
		f(&cfg)
	}
	s, err := httpapi.New(cfg)
	require.NoError(t, err)
	return s
}
