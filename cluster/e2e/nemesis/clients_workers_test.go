package nemesis

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/launch"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/sleep"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

const (
	taskTopic = "task"
	teamName  = "team"
	teamSize  = 2
	taskKeys  = 32
	taskBatch = 10
)

var (
	allTasks     = oncelog.Query{Topics: []string{taskTopic}}
	teamSettings = oncelog.ConsumerSettings{Topics: allTasks.Topics, Key: "/payload/key", Lanes: 16, Lease: 2 * time.Second}
)

// team is a publisher of tasks, and a consumer's workers that sometimes fail or die. Some tasks take so long that their
// workers give the other lanes back. Each task must be done at least once, and must not begin before the earlier tasks
// with its key are done. A live stream must deliver each task once, in order. The workers and the stream use all nodes,
// and retry. They need a simulated network.
type team struct {
	*asker
	cluster *cluster.Cluster
	// streamed has the positions that the stream has delivered. Only read it after stopStream.
	streamed   []uint64
	stopStream func()
	// isFaultless keeps the workers from dying or losing responses, and the tasks from failing.
	isFaultless bool
	// givenBack counts the responses to requests that give lanes back, and lost counts the dropped responses.
	givenBack, lost atomic.Int64

	// guard guards the fields below. begun and done have the first such time of each task, by its position.
	guard       sync.Mutex
	begun, done map[uint64]time.Time
	// repeated counts how often a task was begun or done again.
	repeated int
}

func (m *team) start(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	m.begun, m.done = make(map[uint64]time.Time), make(map[uint64]time.Time)
	require.NoError(t, c.Await(t.Context(), "a consumer", func(ctx context.Context) error {
		_, err := c.Nodes()[0].Client().Consumer(ctx, teamName, teamSettings)
		return err
	}))
	ctx, cancel := context.WithCancel(t.Context())
	var following sync.WaitGroup
	following.Go(func() { m.follow(ctx) })
	m.stopStream = func() {
		cancel()
		following.Wait()
	}
	t.Cleanup(m.stopStream)
}

func (m *team) run(ctx context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	for i := range teamSize {
		running.Go(func() {
			for random := m.traffic.asker(m.name + 1 + i).random; ctx.Err() == nil; {
				span, w := rig.Between(random, time.Second, 20*time.Second), randomWorker(random)
				if m.isFaultless {
					span, w = time.Hour, worker{handlers: i + 1}
				}
				life, die := context.WithTimeout(ctx, span)
				running.Go(func() { m.work(life, w) })
				<-life.Done()
				die()
			}
		})
	}
	for number := 0; ctx.Err() == nil; number++ {
		// Tasks come in bursts, so that claims have several lanes.
		if number%taskBatch == 0 && !sleep.For(ctx, rig.Between(m.random, 0, 8*time.Second)) {
			return
		}
		e := rig.Event(taskTopic, strconv.Itoa(number))
		e.Payload = fmt.Appendf(nil, `{"key":%d}`, m.random.IntN(taskKeys))
		m.publishOwn(ctx, e)
	}
}

// worker describes one process of the team.
type worker struct {
	handlers int
	// delay is added to each of its requests, so that tasks also end while a request is in progress.
	delay time.Duration
	// hasOldNodes makes the nodes reject its requests to give lanes back, as those of 0.11.0 do.
	hasOldNodes bool
}

func randomWorker(random *rand.Rand) worker {
	return worker{
		handlers: oneOf(random, 1, 1, 1, 1, 2, 2, 16), delay: oneOf(random, 0, 150*time.Millisecond, 300*time.Millisecond),
		hasOldNodes: random.IntN(2) == 0,
	}
}

func (m *team) connect(life context.Context, w worker) (*client.Client, error) {
	return connectProcess(life, m.cluster, func(t *http.Transport) http.RoundTripper { return &workerLink{t, w, m} })
}

// connectProcess returns the client of a process that is killed when life ends.
func connectProcess(life context.Context, c *cluster.Cluster, link func(*http.Transport) http.RoundTripper) (*client.Client, error) {
	host := rig.Spec(c.Nodes()[0]).Hosts(launch.ClientHost)
	context.AfterFunc(life, host.Kill)
	return c.Client(client.WithDialer(host.DialContext), client.WithTransport(link), client.WithLogger(slog.New(slog.DiscardHandler)),
		client.WithTimeout(rig.Patience))
}

// workerLink carries a worker's requests. It loses every other response to a request that gives lanes back, because the
// network's faults rarely hit one.
type workerLink struct {
	*http.Transport
	worker
	team *team
}

func (l *workerLink) RoundTrip(r *http.Request) (*http.Response, error) {
	var body []byte
	if r.Body != nil {
		body, _ = io.ReadAll(r.Body)
		if l.hasOldNodes {
			body = bytes.Replace(body, []byte(`"keep"`), []byte(`"what"`), 1) // an unknown field of the same length
		}
		r = r.Clone(r.Context())
		r.Body = io.NopCloser(bytes.NewReader(body))
	}
	sleep.For(r.Context(), l.delay)
	response, err := l.Transport.RoundTrip(r)
	if err != nil || response.StatusCode != http.StatusOK || !bytes.Contains(body, []byte(`"keep"`)) {
		return response, err
	}
	if l.team.givenBack.Add(1)%2 == 0 || l.team.isFaultless {
		return response, nil
	}
	l.team.lost.Add(1)
	return nil, errors.Join(io.ErrUnexpectedEOF, response.Body.Close())
}

// work is the life of one worker.
func (m *team) work(life context.Context, w worker) {
	err := m.runConsumer(life, w)
	if life.Err() == nil {
		m.fault(fmt.Errorf("a worker has ended: %w", err))
	}
}

func (m *team) runConsumer(life context.Context, w worker) error {
	log, err := m.connect(life, w)
	if err != nil {
		return err
	}
	defer log.Close()
	consumer, err := log.Consumer(life, teamName, teamSettings)
	if err != nil {
		return err
	}
	handle := func(_ context.Context, d client.Delivery) error { return m.handle(life, d) }
	return consumer.Run(life, handle, client.Concurrency(w.handlers), client.BatchSize(taskBatch))
}

func (m *team) handle(life context.Context, d client.Delivery) error {
	random := rand.New(rand.NewPCG(d.ID, d.Claim))
	m.noteFirst(m.begun, d.ID)
	length := rig.Between(random, time.Millisecond, oneOf(random, 5*time.Millisecond, 300*time.Millisecond))
	if random.IntN(3) == 0 {
		length = rig.Between(random, time.Second, oneOf(random, 1100*time.Millisecond, 1300*time.Millisecond, 3*time.Second))
	}
	if !sleep.For(life, length) {
		return life.Err()
	}
	if d.Attempt < 3 && random.IntN(10) == 0 && !m.isFaultless {
		return errors.New("the task has failed")
	}
	m.noteFirst(m.done, d.ID)
	return nil
}

func (m *team) noteFirst(times map[uint64]time.Time, position uint64) {
	m.guard.Lock()
	defer m.guard.Unlock()
	if _, exists := times[position]; exists {
		m.repeated++
		return
	}
	times[position] = time.Now()
}

func (m *team) follow(ctx context.Context) {
	log, err := m.connect(ctx, worker{})
	if err != nil {
		m.fault(err)
		return
	}
	defer log.Close()
	for r, err := range log.Follow(ctx, allTasks) {
		if ctx.Err() != nil {
			return
		}
		if err != nil {
			m.fault(fmt.Errorf("a live stream has ended: %w", err))
			return
		}
		m.streamed = append(m.streamed, r.ID)
	}
}

// requireDone lets a last worker finish, and compares the log with what the workers and the stream got.
func (m *team) requireDone(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	m.drain(t, c)
	time.Sleep(5 * time.Second) // the stream may be between two attempts to connect
	m.stopStream()
	var positions []uint64
	previous := make(map[string]uint64)
	for r, err := range c.Alive()[0].Client().Events(t.Context(), allTasks, oncelog.Linearizable) {
		require.NoError(t, err)
		require.NotZero(t, m.done[r.ID], "the workers have skipped event %d", r.ID)
		earlier := previous[string(r.Payload)]
		require.False(t, m.begun[r.ID].Before(m.done[earlier]), "event %d has overtaken event %d", r.ID, earlier)
		previous[string(r.Payload)] = r.ID
		positions = append(positions, r.ID)
	}
	require.Equal(t, positions, m.streamed, "what the stream has delivered")
}

func (m *team) drain(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	life, stop := context.WithCancel(t.Context())
	var working sync.WaitGroup
	defer working.Wait()
	defer stop()
	working.Go(func() { m.work(life, worker{handlers: oncelog.DefaultLanes}) })
	testenv.Eventually(t, func() bool {
		state, err := c.Alive()[0].Client().ConsumerState(t.Context(), teamName)
		return err == nil && state.Lag == 0
	}, 5*time.Minute, time.Second, "the workers have caught up")
}
