package nemesis

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/history"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/sleep"
	"github.com/oncelog/oncelog/node"
	"github.com/oncelog/oncelog/node/security"
)

// traffic is a set of clients that keep publishing a few keys, reading them, and reading the
// counters, at random nodes. They never retry. The history has their requests and the responses.
type traffic struct {
	*history.Recorder
	nodes []*cluster.Node
	seed  uint64
	size  sizes
	begin time.Time
	// date is the clients' clock.
	date         func() time.Time
	hasTestClock bool
	// reads is the consistency of the reads that the history records as linearizable. It differs
	// from oncelog.Linearizable only in the test of the checks themselves.
	reads oncelog.Consistency
	// patiences are the possible timeouts. A client chooses one at random for each request.
	patiences []time.Duration
	// published counts the published events. It determines which keys are in use.
	published atomic.Int64
	// acked is a recently acknowledged event.
	acked atomic.Pointer[history.Operation]
	// astray has the runs in which a node belonged to another cluster, by name and number. Its
	// stale responses during those runs come from another log.
	astray sync.Map
	// damaged is set while a node may run with a damaged file.
	damaged atomic.Bool
	// lines sends the streams.
	lines *http.Client

	// faultsMu guards faults, which has the responses that the API does not allow.
	faultsMu sync.Mutex
	faults   []error
}

// sizes say how much load the clients cause. No number of clients exceeds that in fullSize.
type sizes struct {
	// pause is the longest pause between two requests of a client, and restorePause between two restores.
	pause, restorePause                        time.Duration
	spenders, holders, payers, racers, loaders int
	// extraErasePause makes the pauses between two erasures longer.
	extraErasePause time.Duration
	// jobAllowance is the limit that the holders race for.
	jobAllowance int
	// The shipper sends a new chunk every chunkInterval, and retention keeps keptLines of its events.
	chunkInterval time.Duration
	keptLines     uint64
}

// fullSize keeps real nodes busy.
var fullSize = sizes{
	pause: 50 * time.Millisecond, restorePause: time.Second,
	spenders: spenders, holders: holders, payers: payers, racers: racers, loaders: loaders, jobAllowance: 35,
	chunkInterval: 250 * time.Millisecond, keptLines: 2000,
}

func newTraffic(nodes []*cluster.Node, seed uint64, size sizes) *traffic {
	patiences := []time.Duration{300 * time.Millisecond, time.Second, 4 * time.Second, 9 * time.Second}
	return &traffic{
		Recorder: history.NewRecorder(time.Now), nodes: nodes, seed: seed, size: size, patiences: patiences,
		lines: rig.HTTPClient(nodes[0]), begin: time.Now(), date: time.Now,
	}
}

// useTestClock must be called before the first request.
func (tr *traffic) useTestClock(clock *node.TestClock) {
	tr.Recorder = history.NewRecorder(clock.Now)
	tr.date = clock.Now
	tr.hasTestClock = true
}

// useSecret must be called before the first request.
func (tr *traffic) useSecret(t *testing.T, file string) {
	t.Helper()
	secrets, err := security.Read(file)
	require.NoError(t, err)
	tr.lines.Transport = bearer{tr.lines.Transport, secrets[0].RootToken()}
}

// bearer adds a token to each request.
type bearer struct {
	next  http.RoundTripper
	token string
}

func (b bearer) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set("Authorization", "Bearer "+b.token)
	return b.next.RoundTrip(r)
}

// elapsed sets the clients' pace. Unlike the history's time, it doesn't skip with a test clock.
func (tr *traffic) elapsed() time.Duration { return time.Since(tr.begin) }

const (
	// trafficTopic is the topic of all keys.
	trafficTopic = "chaos"
	// keysInUse is how many keys are published at a time. publicationsPerKey is about how many
	// times each key is published.
	keysInUse          = 8
	publicationsPerKey = 5
	// trafficSources is the number of sources. A node only warms its cache of rows if a meter has that many.
	trafficSources = 40
	// trafficClients is the number of clients.
	trafficClients = 32
	// testsOwn is the number of the test's own client.
	testsOwn = trafficClients
)

// payloads are the payloads of all events. The last two are so large that one entry of the Raft log
// can only hold a few of them.
var payloads = [][]byte{
	[]byte(`{"variant":0,"filler":"` + strings.Repeat("x", 300) + `"}`),
	[]byte(`{"variant":1,"filler":"` + strings.Repeat("y", 300) + `"}`),
	[]byte(`{"variant":2,"filler":"` + strings.Repeat("X", 150_000) + `"}`),
	[]byte(`{"variant":3,"filler":"` + strings.Repeat("Y", 150_000) + `"}`),
}

// bulk is the number of events in a batch with large payloads. The batch takes at least two entries
// of the Raft log.
const bulk = 5

// otherPayload stands for each payload that isn't in payloads.
const otherPayload = 255

// payloadOf returns the index of a payload, or otherPayload.
func payloadOf(text []byte) byte {
	for i, p := range payloads {
		if bytes.Equal(p, text) {
			return byte(i)
		}
	}
	return otherPayload
}

// run sends requests until ctx ends, and returns when all of them have a response or have timed
// out.
func (tr *traffic) run(ctx context.Context) {
	var asking sync.WaitGroup
	for i := range trafficClients {
		asking.Go(func() {
			c := tr.asker(i)
			for sleep.For(ctx, rig.Between(c.random, 0, tr.size.pause)) {
				c.ask(context.WithoutCancel(ctx))
			}
		})
	}
	asking.Wait()
}

func (tr *traffic) fault(err error) {
	tr.faultsMu.Lock()
	defer tr.faultsMu.Unlock()
	tr.faults = append(tr.faults, err)
}

// err returns the responses that the API doesn't allow.
func (tr *traffic) err() error {
	tr.faultsMu.Lock()
	defer tr.faultsMu.Unlock()
	return errors.Join(tr.faults...)
}

// asker is one client. It sends one request after another.
type asker struct {
	*traffic
	name   int
	random *rand.Rand
}

// asker returns the client with the given number.
func (tr *traffic) asker(name int) *asker {
	return &asker{traffic: tr, name: name, random: rand.New(rand.NewPCG(tr.seed, uint64(name)))}
}

// ask sends a random request to a random node.
func (a *asker) ask(ctx context.Context) {
	n := a.node()
	ctx, cancel := context.WithTimeout(ctx, a.patiences[a.random.IntN(len(a.patiences))])
	defer cancel()
	switch kind := a.random.IntN(1000); {
	case kind < 380:
		a.publish(ctx, n, 1)
	case kind < 470:
		a.publish(ctx, n, 2+a.random.IntN(4))
	case kind < 472:
		a.publishBulk(ctx, n)
	case kind < 490:
		a.stream(ctx, n, 1+a.random.IntN(10))
	case kind < 800:
		a.read(ctx, n)
	case kind < 900:
		a.readPlace(ctx, n)
	case kind < 950:
		a.count(ctx, n, oncelog.Linearizable)
	default:
		a.count(ctx, n, oncelog.Stale)
	}
}

// node returns a random node, usually one that is running. It may be paused; the request then waits
// in its sockets.
func (a *asker) node() *cluster.Node {
	var n *cluster.Node
	tries := 3
	if len(a.nodes) > cluster.MaxNodes { // most of a fleet's nodes aren't in use
		tries *= len(a.nodes) / 2
	}
	for range tries {
		if n = a.nodes[a.random.IntN(len(a.nodes))]; rig.Running(n) {
			break
		}
	}
	return n
}

// key returns one of the keys in use, or occasionally an old one.
func (a *asker) key() oncelog.Key {
	first := a.published.Load() / publicationsPerKey
	which := first + a.random.Int64N(keysInUse)
	if a.random.IntN(10) == 0 {
		which = a.random.Int64N(first + keysInUse)
	}
	return oncelog.Key{Topic: trafficTopic, EventID: fmt.Sprint(which)}
}

// begin returns an operation that starts now.
func (a *asker) begin(n *cluster.Node, what history.Request) history.Operation {
	return history.Operation{Client: a.name, Node: n.Name(), Run: n.Runs(), Request: what, Call: a.Now()}
}

// compose returns events for a node, with some of the given payloads, and their operations.
func (a *asker) compose(n *cluster.Node, size int, variants ...byte) ([]history.Operation, []oncelog.Event) {
	ops, events := make([]history.Operation, size), make([]oncelog.Event, size)
	for i := range events {
		ops[i] = a.begin(n, history.AskPublish)
		ops[i].Key, ops[i].Payload = a.key(), variants[a.random.IntN(len(variants))]
		// A client that joins its callers' events sends a retry next to its original.
		if i > 0 && a.random.IntN(4) == 0 {
			ops[i].Key = ops[a.random.IntN(i)].Key
		}
		events[i] = rig.Event(ops[i].Key.Topic, ops[i].Key.EventID)
		events[i].Source = fmt.Sprint("s", a.random.IntN(trafficSources))
		events[i].Payload = payloads[ops[i].Payload]
	}
	a.published.Add(int64(size))
	return ops, events
}

// publish sends events in one request, and returns the outcome of the last one.
func (a *asker) publish(ctx context.Context, n *cluster.Node, size int) history.Outcome {
	return a.publishAll(ctx, n, size, 0, 1)
}

// isAcceptedBy reports whether a node acknowledges an event before ctx ends.
func (a *asker) isAcceptedBy(ctx context.Context, n *cluster.Node) bool {
	outcome := a.publish(ctx, n, 1)
	return outcome == history.Stored || outcome == history.Duplicate
}

// publishOwn sends an event of another topic to a random node once, and returns its position, or 0 without a receipt.
func (a *asker) publishOwn(ctx context.Context, e oncelog.Event) uint64 {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	n := a.node()
	o := a.begin(n, history.AskPublish)
	receipt, err := publishOne(ctx, n, e)
	o.Key, o.Payload, o.Back, o.Outcome = e.Key(), otherPayload, a.Now(), a.outcome(err)
	if err == nil {
		o.ID, o.Conflict, o.Outcome = receipt.ID, receipt.Conflict, outcomeOf[receipt.Status]
	}
	a.Add(o)
	return o.ID
}

// publishBulk sends a batch of events with large payloads.
func (a *asker) publishBulk(ctx context.Context, n *cluster.Node) { a.publishAll(ctx, n, bulk, 2, 3) }

func (a *asker) publishAll(ctx context.Context, n *cluster.Node, size int, variants ...byte) (last history.Outcome) {
	ops, events := a.compose(n, size, variants...)
	call := a.Now()
	receipts, err := send(ctx, n, events)
	back, outcome := a.Now(), a.outcome(err)
	for i := range ops {
		ops[i].Call, ops[i].Back, ops[i].Outcome = call, back, outcome
		if err == nil {
			a.acknowledge(&ops[i], receipts[i])
		}
		last = ops[i].Outcome
	}
	a.Add(ops...)
	return last
}

// outcomeOf maps the status of a receipt to its outcome.
var outcomeOf = map[oncelog.Status]history.Outcome{
	oncelog.Stored: history.Stored, oncelog.Duplicate: history.Duplicate, oncelog.Refused: history.Refused,
}

// acknowledge records the receipt of an event.
func (a *asker) acknowledge(o *history.Operation, r oncelog.Receipt) {
	o.ID, o.Conflict = r.ID, r.Conflict
	o.Outcome = outcomeOf[r.Status]
	if known := *o; known.ID != 0 {
		a.acked.Store(&known)
	}
}

// send sends a single event on its own, or several events as a batch.
func send(ctx context.Context, n *cluster.Node, events []oncelog.Event) ([]oncelog.Receipt, error) {
	if len(events) == 1 {
		r, err := publishOne(ctx, n, events[0])
		return []oncelog.Receipt{r}, err
	}
	receipts, err := n.Client().PublishBatch(ctx, events)
	if receipts == nil {
		return nil, err
	}
	return receipts, nil // The history records each conflict with its receipt.
}

// publishOne takes a conflict for a response like any other, because the history records it with its receipt.
func publishOne(ctx context.Context, n *cluster.Node, e oncelog.Event) (oncelog.Receipt, error) {
	receipt, err := n.Client().Publish(ctx, e)
	if errors.Is(err, oncelog.ErrConflict) {
		return receipt, nil
	}
	return receipt, err
}

// outcome returns the outcome of publishing without receipts.
func (a *asker) outcome(err error) history.Outcome {
	switch {
	case errors.Is(err, oncelog.ErrOutcomeUnknown):
		return history.Unknown
	case errors.Is(err, oncelog.ErrNotApplied), errors.Is(err, oncelog.ErrQueueFull):
		return history.NotApplied
	case err != nil:
		a.fault(fmt.Errorf("an answer to a publication: %w", err))
	}
	return history.Unknown
}

// read reads one key.
func (a *asker) read(ctx context.Context, n *cluster.Node) {
	key := a.key()
	a.find(ctx, n, key, oncelog.Query{Topics: []string{key.Topic}, EventID: key.EventID})
}

// readPlace reads a recently acknowledged event by its id.
func (a *asker) readPlace(ctx context.Context, n *cluster.Node) {
	if known := a.acked.Load(); known != nil {
		// With Whole, it's no error if retention has removed later events of another topic.
		a.find(ctx, n, known.Key, oncelog.Query{After: known.ID - 1, Before: known.ID + 1, Whole: math.MaxInt64})
	}
}

// find sends a query that only the event with the given key can match.
func (a *asker) find(ctx context.Context, n *cluster.Node, key oncelog.Key, query oncelog.Query) {
	o := a.begin(n, history.AskRead)
	o.Key, o.Outcome = key, history.Absent
	for r, err := range n.Client().Events(ctx, query, a.reads) {
		if err != nil {
			a.unavailable(err)
			o.Outcome, o.ID = history.NoAnswer, 0
			break
		}
		if o.Outcome == history.Found || r.Key() != o.Key {
			a.fault(fmt.Errorf("%s answers the read of %v with event %d, %v", n, o.Key, r.ID, r.Key()))
		}
		o.Outcome, o.ID, o.Payload = history.Found, r.ID, payloadOf(r.Payload)
	}
	o.Back = a.Now()
	a.Add(o)
}

// runOf identifies a run of a node.
type runOf struct {
	node string
	run  int
}

// count reads the counters. If the node was restarted during the request, count doesn't record the
// response, because it's unknown which run sent it.
func (a *asker) count(ctx context.Context, n *cluster.Node, c oncelog.Consistency) {
	o := a.begin(n, history.AskStats)
	o.Consistency, o.Outcome = c, history.NoAnswer
	s, err := n.Client().Stats(ctx, c)
	o.Back = a.Now()
	if err != nil {
		a.unavailable(err)
	} else {
		o.Outcome, o.Stats = history.Counted, &s
	}
	if _, astray := a.astray.Load(runOf{o.Node, o.Run}); !astray && o.Run == n.Runs() {
		a.Add(o)
	}
}

// unavailable checks a read's error. Only one kind of error is allowed, except that a read may meet a
// damaged file.
func (a *asker) unavailable(err error) {
	metDamage := a.damaged.Load() && strings.Contains(err.Error(), "its output has the reason")
	if !errors.Is(err, oncelog.ErrUnavailable) && !metDamage {
		a.fault(fmt.Errorf("an answer to a read: %w", err))
	}
}
