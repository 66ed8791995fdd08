package scenarios

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

const jobsName = "jobs"

// jobQueue is a consumer of jobs, and a record of what its workers have done. Only jobs are in its log.
type jobQueue struct {
	t       *testing.T
	cluster *cluster.Cluster
	log     *client.Client
	// transport reaches the nodes.
	transport http.RoundTripper
	published int
	// mayLoseClaims is set on real time, where a busy machine can let two workers into one lane.
	mayLoseClaims bool

	// mu guards the fields below. starts counts the calls of handlers by position, and running has
	// the lanes that they are in.
	mu      sync.Mutex
	starts  map[uint64]int
	running map[int]bool
}

func newJobQueue(t *testing.T, c *cluster.Cluster, transport http.RoundTripper, s oncelog.ConsumerSettings) *jobQueue {
	t.Helper()
	log, err := c.Client()
	require.NoError(t, err)
	t.Cleanup(log.Close)
	_, err = log.Consumer(t.Context(), jobsName, s)
	require.NoError(t, err)
	return &jobQueue{t: t, cluster: c, log: log, transport: transport, starts: make(map[uint64]int), running: make(map[int]bool)}
}

// publish adds jobs.
func (q *jobQueue) publish(n int) {
	q.t.Helper()
	var events []oncelog.Event
	for range n {
		q.published++
		events = append(events, rig.Event("job", strconv.Itoa(q.published)))
	}
	_, err := q.log.PublishBatch(q.t.Context(), events)
	require.NoError(q.t, err)
}

// workerLink is a worker's way to the nodes. It can stand in for send, for example to lose a response.
type workerLink func(body string, send func() (*http.Response, error)) (*http.Response, error)

var errLinkDown = errors.New("the link is down")

func direct(_ string, send func() (*http.Response, error)) (*http.Response, error) { return send() }

type linkTransport struct {
	link workerLink
	next http.RoundTripper
}

func (l linkTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	var body []byte
	if r.Body != nil {
		body, _ = io.ReadAll(r.Body)
		r = r.Clone(r.Context())
		r.Body = io.NopCloser(bytes.NewReader(body))
	}
	return l.link(string(body), func() (*http.Response, error) { return l.next.RoundTrip(r) })
}

// work starts a worker. stop stops it, and returns what Run has returned.
func (q *jobQueue) work(link workerLink, handle func(client.Delivery) error, options ...client.RunOption) (stop func() error) {
	q.t.Helper()
	log, err := client.New(q.cluster.Targets(), client.WithLogger(slog.New(slog.DiscardHandler)),
		client.WithHTTPClient(&http.Client{Transport: linkTransport{link, q.transport}}))
	require.NoError(q.t, err)
	consumer, err := log.AwaitConsumer(q.t.Context(), jobsName, nil)
	require.NoError(q.t, err)
	ctx, cancel := context.WithCancel(q.t.Context())
	ended := make(chan error, 1)
	go func() {
		ended <- consumer.Run(ctx, func(_ context.Context, e client.Delivery) error {
			q.noteStart(e)
			defer q.noteEnd(e)
			return handle(e)
		}, options...)
	}()
	stop = sync.OnceValue(func() error {
		defer log.Close()
		cancel()
		return <-ended
	})
	q.t.Cleanup(func() { _ = stop() })
	return stop
}

func (q *jobQueue) noteStart(e client.Delivery) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.running[e.Lane] && !q.mayLoseClaims {
		q.t.Errorf("event %d starts while another one of lane %d is running", e.ID, e.Lane)
	}
	q.running[e.Lane] = true
	q.starts[e.ID]++
}

func (q *jobQueue) noteEnd(e client.Delivery) {
	q.mu.Lock()
	defer q.mu.Unlock()
	delete(q.running, e.Lane)
}

// started returns how often each job has started.
func (q *jobQueue) started() map[uint64]int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return maps.Clone(q.starts)
}

func (q *jobQueue) state() oncelog.Consumer {
	q.t.Helper()
	state, err := q.log.ConsumerState(q.t.Context(), jobsName)
	require.NoError(q.t, err)
	return state
}

func (q *jobQueue) await(what string, condition func() bool) {
	q.t.Helper()
	testenv.Eventually(q.t, condition, 5*time.Minute, 100*time.Millisecond, what)
}

// requireEachOnce waits until all jobs are done, and checks that none has run twice.
func (q *jobQueue) requireEachOnce() {
	q.t.Helper()
	q.await("all jobs are done", func() bool { return q.state().Lag == 0 })
	starts := q.started()
	for id := range uint64(q.published) {
		require.Equal(q.t, 1, starts[id+1], fmt.Sprint("the starts of job ", id+1))
	}
}

// stuckAt returns a handler that takes 10 ms, except that one job doesn't end before the call of finish.
func stuckAt(t *testing.T, id uint64) (handle func(client.Delivery) error, finish func()) {
	stuck, finish := context.WithCancel(t.Context())
	return func(e client.Delivery) error {
		if e.ID == id {
			<-stuck.Done()
		}
		time.Sleep(10 * time.Millisecond)
		return nil
	}, finish
}
