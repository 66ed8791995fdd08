package consume

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"path"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// team connects real Go workers to a keeper and its state machine. It needs virtual time.
type team struct {
	*lonely
	begun time.Time
	// roundTrip is the time that the network adds to each request.
	roundTrip time.Duration
	// mayLoseClaims allows a worker to warn that it has lost a claim.
	mayLoseClaims bool
	// losesReply, if set, decides after each request whether its response is lost.
	losesReply func() bool
	// onClaim, if set, gets each claim when the node responds with it.
	onClaim func(*teamWorker, wire.Claimed)
}

// newTeam returns a team without workers, whose consumer "c" has a backlog. Each entry takes commit. The events'
// sources are drawn from a number of keys.
func newTeam(t *testing.T, s oncelog.ConsumerSettings, events, keys int, commit time.Duration) *team {
	t.Helper()
	tm := &team{lonely: newKeeper(t), begun: time.Now()}
	sources := rand.New(rand.NewPCG(1, 2))
	for from := 0; from < events; from += oncelog.MaxClaimEvents {
		tm.commit(func(b raftfsm.Batch) []byte {
			b.Events = min(oncelog.MaxClaimEvents, events-from)
			for i := range b.Events {
				b.Records = store.AppendRecord(b.Records, &oncelog.Event{
					Topic: "a", EventID: strconv.Itoa(from + i), Source: strconv.Itoa(sources.IntN(keys)),
					Timestamp: time.Unix(0, 0), Payload: []byte("{}"),
				})
			}
			return raftfsm.EncodePublish(b, b.Records)
		})
	}
	tm.put(s)
	tm.fake.ProposeFunc = func(ctx context.Context, operations ...raftfsm.Operation) (uint64, error) {
		time.Sleep(commit)
		tm.applying.Lock()
		tm.clock = 1 + uint64(time.Since(tm.begun).Milliseconds())
		tm.applying.Unlock()
		return tm.operate(ctx, operations...)
	}
	tm.Await = func(ctx context.Context, _ oncelog.Query, after uint64) (uint64, error) {
		err := tm.FSM.Wait(ctx, func() bool { return tm.Store.LastID() > after })
		return tm.Store.LastID(), err
	}
	return tm
}

// teamWorker is one call of Run, and its connection to the node.
type teamWorker struct {
	team     *team
	consumer *client.Consumer
	// ctx ends when the worker is told to stop.
	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup
	// err is what Run has returned.
	err error
	// isDead is set once none of its requests arrive anymore.
	isDead atomic.Bool
}

// handler is a handler of Run that also gets its worker.
type handler func(ctx context.Context, w *teamWorker, e client.Delivery) error

// connect returns a worker that isn't running yet. The test fails if it loses a claim.
func (tm *team) connect() *teamWorker {
	tm.t.Helper()
	w := &teamWorker{team: tm}
	w.ctx, w.cancel = context.WithCancel(tm.t.Context())
	log, err := client.New([]string{"http://node.invalid"}, client.WithHTTPClient(&http.Client{Transport: w}))
	require.NoError(tm.t, err)
	tm.t.Cleanup(func() {
		_ = w.stop()
		log.Close()
	})
	w.consumer, err = log.AwaitConsumer(w.ctx, "c", func(err error) {
		if !tm.mayLoseClaims && !w.isDead.Load() {
			assert.NotErrorIs(tm.t, err, oncelog.ErrClaimLost)
		}
	})
	require.NoError(tm.t, err)
	return w
}

// start starts a worker.
func (tm *team) start(handle handler, options ...client.RunOption) *teamWorker {
	tm.t.Helper()
	w := tm.connect()
	options = append(options, client.OnFailure(func(client.Delivery, error) {}))
	w.running.Go(func() {
		w.err = w.consumer.Run(w.ctx, func(ctx context.Context, e client.Delivery) error { return handle(ctx, w, e) }, options...)
	})
	return w
}

// stop stops the worker in an orderly way, and returns Run's error.
func (w *teamWorker) stop() error {
	w.cancel()
	w.running.Wait()
	return w.err
}

// crash is a kill -9, as the node sees it.
func (w *teamWorker) crash() {
	w.isDead.Store(true)
	w.cancel()
}

func (w *teamWorker) RoundTrip(r *http.Request) (*http.Response, error) {
	if w.isDead.Load() {
		return nil, io.ErrUnexpectedEOF
	}
	time.Sleep(w.team.roundTrip / 2)
	text, claimed, err := w.team.serve(r)
	time.Sleep(w.team.roundTrip / 2)
	if w.team.onClaim != nil && len(claimed.Events) > 0 {
		w.team.onClaim(w, claimed)
	}
	if r.Context().Err() != nil {
		return nil, r.Context().Err()
	}
	if w.team.losesReply != nil && w.team.losesReply() {
		return nil, io.ErrUnexpectedEOF
	}
	status := http.StatusOK
	if err != nil {
		problem := wire.ProblemOf(err)
		status, text = problem.Status, wire.AppendProblem(nil, &problem)
	}
	return &http.Response{
		Status: fmt.Sprint(status), StatusCode: status, Header: http.Header{}, Body: io.NopCloser(bytes.NewReader(text)), Request: r,
	}, nil
}

// serve returns the body of a request's response, and the claim that it contains.
func (tm *team) serve(r *http.Request) (text []byte, claimed wire.Claimed, err error) {
	if r.Method == http.MethodGet {
		s := tm.FSM.Consumers().Find("c").Settings
		text, err = wire.Encode(&oncelog.Consumer{Name: "c", ConsumerSettings: s, Selection: selectionText(&s)})
		return text, claimed, err
	}
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return nil, claimed, err
	}
	if path.Base(r.URL.Path) == "ack" {
		text, err = tm.serveAck(r.Context(), body)
		return text, claimed, err
	}
	request, err := wire.DecodeRequest[wire.ClaimRequest](new(wire.Decoder), body)
	if err != nil {
		return nil, claimed, err
	}
	claimed, err = tm.Claim(r.Context(), "c", request)
	return wire.AppendClaimed(nil, &claimed), claimed, err
}

func (tm *team) serveAck(ctx context.Context, body []byte) ([]byte, error) {
	a, err := wire.DecodeRequest[wire.Ack](new(wire.Decoder), body)
	if err != nil {
		return nil, err
	}
	acked, err := tm.Ack(ctx, "c", a)
	if err != nil {
		return nil, err
	}
	return wire.Encode(&acked)
}
