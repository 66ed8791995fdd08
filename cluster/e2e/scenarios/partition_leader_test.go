package scenarios

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/faultnet"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/cluster/internal/simulated"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
	"github.com/oncelog/oncelog/loadgen"
	"github.com/oncelog/oncelog/node/rpc"
	"github.com/oncelog/oncelog/node/transport"
)

// linked starts a cluster of processes whose links can fail.
func linked(t *testing.T) (*cluster.Cluster, *cluster.Links) {
	t.Helper()
	c := rig.Start(t, nodetest.Program(t), cluster.Options{Links: true})
	links, err := c.Links(t.Context())
	require.NoError(t, err)
	return c, links
}

// Cuts off the leader from both followers, in both directions or in one.
func TestLeaderCutOff(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]linkFault{
		"both ways":    (*simulated.Cluster).Cut,
		"is not heard": (*simulated.Cluster).Silence,
		"hears nobody": func(c *simulated.Cluster, leader, follower *cluster.Node) { c.Silence(follower, leader) },
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, cluster.Options{}, func(t *testing.T, c *simulated.Cluster) { testLeaderCutOff(t, c, fault) })
		})
	}
}

type linkFault func(c *simulated.Cluster, leader, follower *cluster.Node)

func testLeaderCutOff(t *testing.T, c *simulated.Cluster, fault linkFault) {
	const between = 1000
	old, err := c.Leader(t.Context())
	require.NoError(t, err)
	majority := rig.Others(c.Cluster, old)
	tr := newTrialOnce(t, c.Cluster, majority, steady)
	cutOff := &cutOff{node: old, topic: t.Name()}
	report := tr.run(t, func(ctx context.Context) {
		require.NoError(t, tr.meter.WaitAcked(ctx, between))
		for _, follower := range majority {
			fault(c, old, follower)
		}
		cut := tr.meter.ResetGap()
		cutOff.publish(ctx, c.HTTPClient())
		next, err := c.LeaderAmong(ctx, majority...)
		require.NoError(t, err)
		require.NoError(t, tr.meter.WaitAcked(ctx, cut+between), "the majority goes on")
		cutOff.requireNoAck(t)
		c.Heal()
		healed := time.Now()
		require.NoError(t, c.WaitReady(ctx))
		t.Logf("%s took over from %s; gap in acked writes %s; all ready %s after healing", next.Name(), old.Name(),
			tr.meter.LongestGap().Round(time.Millisecond), time.Since(healed).Round(time.Millisecond))
	})
	require.Empty(t, report.Errors, "clients of the majority see no error")
	require.Less(t, tr.meter.LongestGap(), 2*time.Second, "the pause of their writes")
	cutOff.requireAckAfterAll(t)

	stats, err := c.WaitCaughtUp(t.Context())
	require.NoError(t, err)
	for _, s := range stats {
		// The event that timed out may be in the old leader's Raft log, and may be stored later.
		received := s.Received - tr.baseline.Received
		require.GreaterOrEqual(t, received, uint64(report.Sent)+1, s.Node)
		require.LessOrEqual(t, received, uint64(report.Sent+cutOff.resent)+2, s.Node)
	}
	require.NoError(t, c.Check(t.Context()))
	contents, err := c.Contents(t.Context())
	require.NoError(t, err)
	tr.ledger.requireHeld(t, contents)
	_, err = old.Client().Publish(t.Context(), rig.Event(t.Name(), "healed"))
	require.NoError(t, err, "the old leader takes events again")
}

// cutOff publishes through a node that is cut off.
type cutOff struct {
	node  *cluster.Node
	topic string
	// impatient has the result of a request with a short timeout, and patient has the result of a
	// request with a long timeout.
	impatient, patient chan error
	// resent is the number of retries of the patient request. It's set before patient has the
	// result.
	resent int64
}

// publish sends one event with a short timeout, which must fail, and one event with enough time for
// the partition to heal.
func (l *cutOff) publish(ctx context.Context, via *http.Client) {
	l.impatient, l.patient = make(chan error, 1), make(chan error, 1)
	go func() {
		short, cancel := context.WithTimeout(ctx, 2*time.Second)
		defer cancel()
		_, err := l.node.Client().Publish(short, rig.Event(l.topic, "impatient"))
		l.impatient <- err
	}()
	go func() {
		// The load may end before this request gets a response.
		patient, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*rig.Patience)
		defer cancel()
		c, err := client.New([]string{l.node.URL()}, client.WithHTTPClient(via))
		if err == nil {
			defer c.Close()
			_, err = c.Publish(patient, rig.Event(l.topic, "patient"))
			l.resent = c.Resent()
		}
		l.patient <- err
	}()
}

func (l *cutOff) requireNoAck(t *testing.T) {
	t.Helper()
	err := <-l.impatient
	require.Error(t, err, "a minority acknowledges nothing")
	require.True(t, isOutcome(err), "%v", err)
	select {
	case err := <-l.patient:
		require.Fail(t, "an answer without a quorum", "%v", err)
	default:
	}
}

func isOutcome(err error) bool {
	for _, kind := range []error{oncelog.ErrNotApplied, oncelog.ErrOutcomeUnknown} {
		if errors.Is(err, kind) {
			return true
		}
	}
	return false
}

func (l *cutOff) requireAckAfterAll(t *testing.T) {
	t.Helper()
	require.NoError(t, <-l.patient, "what was in flight is stored once the partition has healed")
}

// The leader's replies to forwarded batches are lost after it has applied the batches. The
// followers then resend them. No event may be lost or counted twice.
//
// Each lost reply uses up part of a request's time, so this test doesn't share the cores with others.
func TestRepliesLostAfterTheCommit(t *testing.T) {
	c, links := linked(t)
	tr := newTrialOnce(t, c, c.Nodes(), func(cfg *loadgen.Config) {
		steady(cfg)
		cfg.Batch, cfg.Rate = 5, 4000
	})
	report := tr.run(t, func(ctx context.Context) {
		var leader *cluster.Node // on a busy machine, it may change
		require.NoError(t, c.Await(ctx, "replies to batches to be lost", func(ctx context.Context) error {
			now, err := c.Leader(ctx)
			if err != nil {
				return err
			}
			followers := rig.Others(c, now)
			if now != leader {
				leader = now
				links.Heal()
				for i, f := range followers {
					links.Between(f, leader).LoseReplies(10 + 5*i)
				}
			}
			forwarded := faultnet.Reply{Kind: transport.KindCalls, Method: rpc.MethodForward}
			for _, f := range followers {
				if lost := links.Between(f, leader).Traffic().LostReplies[forwarded]; lost <= 5 {
					return fmt.Errorf("%s has lost %d replies of %s", f, lost, leader)
				}
			}
			return nil
		}))
		links.Heal()
	})
	require.Empty(t, report.Errors)
	s := tr.verify(t, report)
	require.Equal(t, uint64(report.Sent), s.Received, "each event is counted once")
	require.Equal(t, uint64(report.Stored), s.Unique, "each stored event was acknowledged as stored")
	require.Equal(t, uint64(report.Duplicates), s.Duplicates)
}
