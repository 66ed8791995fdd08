package node

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/testkit/simnet"
)

// replica is a call of Serve. Once its context ends, its service works for the time in lastJob, and publishes an event.
type replica struct {
	*Node
	stop    context.CancelFunc
	lastJob atomic.Int64
	// The fields below are set when ended is closed. stayed is how long the node ran after its service.
	ended       chan struct{}
	err, jobErr error
	stayed      time.Duration
}

func startReplicas(t *testing.T) []*replica {
	t.Helper()
	var replicas []*replica
	var join []string
	for i := range 3 {
		c := testNode(t, fmt.Sprintf("n%d", i+1), join...)
		c.BootstrapExpect = 3
		r, started := &replica{ended: make(chan struct{})}, make(chan *Node)
		var ctx context.Context
		ctx, r.stop = context.WithCancel(t.Context())
		go func() {
			defer close(r.ended)
			measured := make(chan time.Duration, 1)
			r.err = Serve(ctx, c, func(ctx context.Context, n *Node) error {
				started <- n
				<-ctx.Done()
				if job := time.Duration(r.lastJob.Load()); job > 0 {
					time.Sleep(job)
					_, r.jobErr = n.Publish(context.WithoutCancel(ctx), someEvent(c.Name))
				}
				returned := time.Now()
				context.AfterFunc(n.running, func() { measured <- time.Since(returned) })
				return ctx.Err()
			})
			r.stayed = <-measured
		}()
		r.Node = <-started // The cluster can't have formed yet.
		t.Cleanup(func() { <-r.ended })
		replicas = append(replicas, r)
		join = append(join, r.GossipAddr())
	}
	for _, r := range replicas {
		awaitReady(t, r.Node)
	}
	return replicas
}

func TestAFinishedReplicaOnlyStaysWhileItsVoteIsNeeded(t *testing.T) {
	t.Parallel()
	const never = time.Hour
	type plan struct{ signal, job, stays time.Duration }
	for name, plans := range map[string][3]plan{
		"a rolling restart":          {{}, {signal: never}, {signal: never}},
		"a second replica stops":     {{}, {signal: 10 * time.Second, stays: time.Second}, {signal: never}},
		"one replica is busy":        {{}, {signal: 300 * time.Millisecond, stays: 4700 * time.Millisecond}, {job: 5 * time.Second}},
		"the busy one is told late":  {{}, {signal: 300 * time.Millisecond, stays: 5700 * time.Millisecond}, {signal: time.Second, job: 5 * time.Second}},
		"two busy ones are enough":   {{}, {job: 3 * time.Second, stays: 2 * time.Second}, {job: 5 * time.Second}},
		"a job is too long to await": {{}, {signal: 300 * time.Millisecond, stays: 20 * time.Second}, {job: time.Minute}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inBubble(t, func(t *testing.T) {
				replicas := startReplicas(t)
				for i, r := range replicas {
					r.lastJob.Store(int64(plans[i].job))
					defer time.AfterFunc(plans[i].signal, r.stop).Stop()
				}
				for i, r := range replicas {
					if plans[i].signal == never {
						continue
					}
					<-r.ended
					require.NoError(t, r.err)
					require.Equal(t, plans[i].job > servicesTimeout, r.jobErr != nil, "%v", r.jobErr)
					require.InDelta(t, plans[i].stays.Seconds(), r.stayed.Seconds(), 0.25, "replica %d", i)
				}
			})
		})
	}
}

// Each round of questions waits a second for the machine that has vanished, and the busy replica misses one round.
func TestAFinishedReplicaStaysDespiteSilentNodes(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		replicas := startReplicas(t)
		finished, busy := replicas[1], replicas[2]
		found, _ := networks.Load(t)
		network := found.(*simnet.Network)
		vanish := func() {
			network.Block("n1", "n2")
			network.Block("n1", "n3")
		}
		vanish()
		time.Sleep(10 * time.Second)

		busy.lastJob.Store(int64(12 * time.Second))
		finished.stop()
		time.Sleep(300 * time.Millisecond)
		busy.stop()
		time.Sleep(3 * time.Second)
		network.Block("n3", "n2")
		time.Sleep(1900 * time.Millisecond)
		network.Heal()
		vanish()
		<-busy.ended
		require.NoError(t, busy.jobErr)
	})
}

func TestWhatServeReturns(t *testing.T) {
	t.Parallel()
	own, failure := errors.New("the service's own error"), errors.New("the disk has failed")
	mixed := fmt.Errorf("the last flush: %w", errors.Join(context.Canceled, own))
	afterStop := func(err error) func(context.Context, *Node, func()) error {
		return func(ctx context.Context, n *Node, stop func()) error {
			stop()
			<-ctx.Done()
			_, unexpected := n.Publish(context.WithoutCancel(ctx), someEvent("the node still runs"))
			if unexpected != nil {
				return unexpected
			}
			return err
		}
	}
	for name, c := range map[string]struct {
		service func(ctx context.Context, n *Node, stop func()) error
		want    error
	}{
		"a service that is done":      {func(context.Context, *Node, func()) error { return nil }, nil},
		"a service that fails":        {func(context.Context, *Node, func()) error { return own }, own},
		"another context's end":       {func(context.Context, *Node, func()) error { return context.Canceled }, context.Canceled},
		"a cancellation":              {afterStop(fmt.Errorf("the worker: %w", context.Canceled)), nil},
		"a server that was shut down": {afterStop(http.ErrServerClosed), nil},
		"a failure during the stop":   {afterStop(own), own},
		"two echoes of the stop":      {afterStop(errors.Join(context.Canceled, http.ErrServerClosed)), nil},
		"a failure next to an echo":   {afterStop(mixed), mixed},
		"a node that fails": {func(ctx context.Context, n *Node, _ func()) error {
			n.fail(failure)
			<-ctx.Done()
			return context.Cause(ctx)
		}, failure},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inBubble(t, func(t *testing.T) {
				ctx, stop := context.WithCancel(t.Context())
				defer stop()
				var node *Node
				err := Serve(ctx, testNode(t, "alone"), func(ctx context.Context, n *Node) error {
					node = n
					awaitReady(t, n)
					return c.service(ctx, n, stop)
				})
				require.ErrorIs(t, err, c.want)
				require.Equal(t, fmt.Sprint(c.want), fmt.Sprint(err), "it's only reported once")
				require.ErrorIs(t, node.Ready(t.Context()), oncelog.ErrClosed)
			})
		})
	}
	require.ErrorIs(t, Serve(t.Context(), Config{}, nil), ErrConfig)
}

// The replica loses its majority during a job, or while its worker is idle.
func TestServeReturnsALostAcknowledgment(t *testing.T) {
	t.Parallel()
	for name, job := range map[string]time.Duration{
		"no job": 0, "a job that ends before the signal": time.Second, "a job that ends after the signal": 5 * time.Second,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inBubble(t, func(t *testing.T) {
				other := startAlone(t, testNode(t, "n1"))
				ctx, stop := context.WithCancel(t.Context())
				defer stop()
				loseMajority := func() {
					assert.NoError(t, other.Crash()) //nolint:testifylint // this is not the goroutine of the test
					time.AfterFunc(3*time.Second, stop)
				}
				err := Serve(ctx, testNode(t, "n2", other.GossipAddr()), func(ctx context.Context, n *Node) error {
					require.Eventually(t, func() bool { return len(n.group.Voters()) == 2 }, time.Minute, time.Second)
					log, err := n.Client()
					require.NoError(t, err)
					defer log.Close()
					team, err := log.Consumer(ctx, "mail", oncelog.ConsumerSettings{Lanes: 1})
					require.NoError(t, err)
					if job == 0 {
						time.AfterFunc(time.Second, loseMajority)
					} else {
						publishNew(t, n, "a")
					}
					return team.Run(ctx, func(context.Context, client.Delivery) error {
						loseMajority()
						time.Sleep(job)
						return nil
					})
				})
				if job == 0 {
					require.NoError(t, err)
					return
				}
				require.ErrorContains(t, err, "wasn't acknowledged")
			})
		})
	}
}

func TestAHandlersPanicIsAFailedAttempt(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		var output bytes.Buffer
		require.NoError(t, Serve(t.Context(), testNode(t, "alone"), func(ctx context.Context, n *Node) error {
			log, err := n.Client(client.WithLogger(slog.New(slog.NewTextHandler(&output, nil))))
			require.NoError(t, err)
			defer log.Close()
			publishNew(t, n, "poison", "good")
			team, err := log.Consumer(ctx, "mail", oncelog.ConsumerSettings{MaxAttempts: 2, Lanes: 1})
			require.NoError(t, err)
			working, stop := context.WithCancel(ctx)
			defer stop()
			require.NoError(t, team.Run(working, func(_ context.Context, d client.Delivery) error {
				if d.EventID == "poison" {
					panic(oncelog.NotTried(errors.New("a bug"), time.Second))
				}
				stop()
				return nil
			}))
			var reasons []string
			for letter, err := range log.DeadLetters(ctx, "mail") {
				require.NoError(t, err)
				reasons = append(reasons, letter.Reason)
			}
			require.Len(t, reasons, 1)
			require.Regexp(t, "^panic: .*a bug$", reasons[0])
			return nil
		}))
		require.Regexp(t, `a handler has panicked.*event_id=poison.*stack=.*serve_test.go`, output.String())
	})
}
