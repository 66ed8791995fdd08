package cluster

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/sleep"
)

const (
	// slowTrip is how much longer each round trip to a slow node takes.
	slowTrip = 100 * time.Millisecond
	// slowTopic gets the writes that are timed, so that they change no total that someone is trying out.
	slowTopic = "slow"
	// handoverTime limits the wait for a handover, which usually takes a few seconds.
	handoverTime = time.Minute
)

var errStillLeads = errors.New(`still leads after a minute; "oncelog status" shows how the nodes compare`)

// slowDown delays a node's links, and shows what that does to writes.
func (s *session) slowDown(ctx context.Context, n *cluster.Node) error {
	if err := s.checkLinks("slow"); err != nil {
		return err
	}
	if !slices.Contains(s.connected(), n) {
		return fmt.Errorf(`%s isn't connected to the other nodes; type "heal" first`, n.Name())
	}
	leader, err := s.leader(ctx)
	if err != nil {
		return err
	}
	log, err := s.nodes.Client()
	if err != nil {
		return err
	}
	defer log.Close()
	before, err := timeWrite(ctx, log)
	if err != nil {
		return err
	}

	begun := time.Now()
	s.links.Delay(n, slowTrip/2)
	s.slow[n] = true
	s.console.Print("%s is slow: each round trip to it takes %s more", n.Name(), millis(slowTrip))
	during, err := timeWrite(ctx, log)
	if err != nil {
		return err
	}
	s.console.Print("a write took %s before, and takes %s now", millis(before), millis(during))

	if n != leader {
		s.console.Print("%s is a follower, so there is no handover", n.Name())
		return nil
	}
	if !s.hasFastMajority(ctx) {
		s.console.Print(`every majority has a slow node, so a handover wouldn't help; type "heal"`)
		return nil
	}
	err = s.showHandover(ctx, log, n, begun)
	// A leader must be three times as slow as another node, which the delay alone can't achieve then.
	if errors.Is(err, errStillLeads) && before > slowTrip/4 {
		s.console.Print("there is no handover, because this machine is so busy that no node is much faster")
		return nil
	}
	return err
}

func (s *session) hasFastMajority(ctx context.Context) bool {
	fast := slices.DeleteFunc(s.connected(), func(n *cluster.Node) bool { return s.slow[n] })
	return s.nodes.HasMajority(ctx, fast...)
}

// showHandover waits for the successor of a leader that has been slow since begun, and times a write again.
func (s *session) showHandover(ctx context.Context, log *client.Client, slow *cluster.Node, begun time.Time) error {
	if handedOver, err := s.awaitHandover(ctx, slow); !handedOver {
		return err
	}
	if err := s.announceLeader(ctx); err != nil {
		return err
	}
	took := time.Since(begun)
	after, err := timeWrite(ctx, log)
	if err != nil {
		return err
	}
	s.console.Print("the handover came after %.0f s, and a write takes %s again", math.Ceil(took.Seconds()), millis(after))
	return nil
}

// awaitHandover reports whether another node takes over from a slow leader. If not, it prints or returns why.
func (s *session) awaitHandover(ctx context.Context, slow *cluster.Node) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, handoverTime)
	defer cancel()
	var told oncelog.WaitReason
	for sleep.For(ctx, 5*leaderInterval) {
		view, err := slow.Client().Cluster(ctx)
		if err != nil {
			continue
		}
		if view.Leader != "" && view.Leader != slow.Name() {
			return true, nil
		}
		wait := view.HandoverWait
		if wait == nil || wait.Reason == told {
			continue
		}
		told = wait.Reason
		reason, lasts := explainWait(wait)
		s.console.Print("%s", reason)
		if lasts {
			return false, nil
		}
	}
	return false, fmt.Errorf("%s %w", slow.Name(), errStillLeads)
}

// explainWait returns why a slow leader hasn't handed over, and whether that lasts too long to wait at the prompt.
func explainWait(wait *oncelog.HandoverWait) (reason string, lasts bool) {
	switch wait.Reason {
	case oncelog.WaitRecent:
		left := time.Duration(wait.SecondsLeft) * time.Second
		return fmt.Sprintf("the handover is waiting another %s, because an earlier leader was slow too", left), true
	case oncelog.WaitDisabled:
		return "there is no handover, because the nodes have the setting disable-slow-handover", true
	case oncelog.WaitNamed:
		return "there is no handover, because someone chose this node as the leader", true
	case oncelog.WaitNoSuccessor:
		return "the handover is waiting until a faster node is able to lead", false
	case oncelog.WaitCopy:
		return "the handover is waiting until a node has received its copy of the store", false
	default:
		return "the handover has failed, and the leader will try again", false
	}
}

// timeWrite returns the median of a few writes. The first two may take longer, until the client finds the leader.
func timeWrite(ctx context.Context, log *client.Client) (time.Duration, error) {
	times := make([]time.Duration, 5)
	for i := range times {
		event, err := oncelog.NewEvent(slowTopic, struct{}{})
		if err != nil {
			return 0, err
		}
		begun := time.Now()
		if _, err := log.Publish(ctx, event); err != nil {
			return 0, fmt.Errorf("can't time a write: %w", err)
		}
		times[i] = time.Since(begun)
	}
	slices.Sort(times)
	return times[len(times)/2], nil
}

// millis rounds up, so that a short time never appears as 0 ms.
func millis(d time.Duration) string {
	return fmt.Sprintf("%s ms", console.Number((d + time.Millisecond - 1).Milliseconds()))
}
