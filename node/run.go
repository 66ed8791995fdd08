package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/internal/consensus"
	"github.com/oncelog/oncelog/node/raftlog"
)

const (
	// requestsTimeout bounds how long a stopping node waits for clients to move to other nodes and
	// for requests in progress. It starts after [Config.ShutdownDelay].
	requestsTimeout = 7 * time.Second
	// movingTimeout is the part of requestsTimeout in which the node still accepts requests. After
	// it, the node closes its port.
	movingTimeout = 5 * time.Second
	// finishTime is how long before the end of requestsTimeout the node rejects the requests that are still
	// waiting in its queue. That leaves time to finish the requests that have begun.
	finishTime = 1500 * time.Millisecond
	// drainPatience is how long a stopping node waits for a leader and a majority, to store events
	// that it has acknowledged with a 202. It keeps waiting as long as events are being stored.
	// Together with requestsTimeout and lastCopyTimeout, it is shorter than the timeouts in cluster/deploy.
	drainPatience = 10 * time.Second
	// callsTimeout bounds the wait for other nodes' calls in progress.
	callsTimeout = time.Second
	// closeTimeout bounds the wait for the disks once all requests have ended. A slow disk may
	// still have to write hundreds of megabytes.
	closeTimeout = time.Minute
	// failTimeout bounds the shutdown of a node that has failed.
	failTimeout = 4 * time.Second
)

// start starts the servers and the background work. It cannot fail.
func (n *Node) start() {
	n.calls = n.newCallServer()
	n.guard.Decide() // nobody may get a status or a response before the stored fence is in force
	n.tracker.Start()
	if clock := n.config.TestClock; clock != nil {
		clock.add(n)
	}

	ctx, cancel := context.WithCancel(context.Background())
	n.stopBackground = cancel
	n.background.Go(func() { n.failIfServing(n.calls.Serve(n.peerListener.Calls)) })
	if !n.config.DisableHTTP {
		n.background.Go(func() { n.failIfServing(n.api.Serve(n.httpListener)) })
	}
	n.background.Go(func() { n.group.Run(ctx) })
	n.background.Go(func() { n.disk.Run(ctx) })
	n.background.Go(func() { n.measureStore(ctx) })
	n.background.Go(func() { n.guard.Run(ctx) })
	n.background.Go(func() { n.credentials.Run(ctx, n.gossip.SetKeys) })
	n.background.Go(func() { n.cluster.Run(ctx) })
	n.background.Go(func() { n.gate.Run(ctx) })
	n.background.Go(func() { n.monitor.Run(ctx) })
	n.background.Go(func() { n.pace.Run(ctx) })
	n.background.Go(func() { n.retention.Run(ctx) })
	n.background.Go(func() { n.group.Truncation.Run(ctx, n.group.Raft, consensus.TrailingEntries, n.config.Logger) })
	if !n.config.DisableJournal {
		n.background.Go(func() { n.runJournal(ctx) })
	}
	n.background.Go(func() { n.tracker.Run(ctx) })
	if n.copier != nil {
		n.background.Go(func() { n.copier.Run(ctx) })
	}
	n.background.Go(func() { n.eraser.Run(ctx) })
	n.background.Go(func() { n.meters.Run(ctx) })
	n.background.Go(func() { n.keys.Run(ctx) })
	n.background.Go(func() { n.aggregations.RunIndex(ctx) })
	n.background.Go(func() { n.aggregations.WatchMemory(ctx) })
	n.background.Go(func() { n.aggregations.WatchCPU(ctx) })
	n.background.Go(n.proposer.Run)
	n.background.Go(n.sequencer.Run)
	n.background.Go(func() { n.joinCluster(ctx) })
}

// failIfServing fails the node if a server returned err although its listener wasn't closed.
func (n *Node) failIfServing(err error) {
	if err != nil && !errors.Is(err, net.ErrClosed) {
		n.fail(err)
	}
}

// joinCluster waits until the node belongs to a cluster and tells the other nodes which one.
func (n *Node) joinCluster(ctx context.Context) {
	if err := n.cluster.Enter(ctx); err != nil {
		n.fail(err)
		return
	}
	_ = n.gossip.SetCluster(n.dir.Identity().Cluster())
}

// Run waits until ctx ends, the node is closed, or it has left its cluster. It returns nil once the
// node has shut down cleanly. If a failure forces the node to stop, Run returns that error.
func (n *Node) Run(ctx context.Context) error {
	select {
	case <-ctx.Done():
	case <-n.running.Done():
	}
	return n.Close()
}

// Close shuts the node down cleanly. The node remains a member of its cluster and can be started
// again. Close returns an error if the node has failed, or if a single node couldn't copy its last
// changes to [Config.BackupTo]. It can be called more than once. Afterward, calls that need the
// cluster fail immediately with an [oncelog.ErrClosed].
//
// After a failure, Close waits only a few seconds, because the disk, for example, may hang. Some of
// the node's goroutines may then still be running.
func (n *Node) Close() error { return n.stopOnce(n.close) }

// stopOnce calls stop unless the node is already stopping, and returns the first call's result. With a sync.Once,
// later callers would wait for a mutex, which stops the time inside synctest.Test.
func (n *Node) stopOnce(stop func() error) error {
	if n.isStopping.Swap(true) {
		<-n.stopped
		return n.err
	}
	defer close(n.stopped)
	n.stopRunning(closedError{oncelog.ErrUnavailable})
	n.err = stop()
	return n.err
}

func (n *Node) close() error {
	defer n.closed.Store(true) // even if the shutdown hangs
	if reason := n.failed(); reason != nil {
		return n.abandon(reason)
	}
	// The clients of a test's only node have no other node to move to.
	drains, delay := n.mayServe() && !n.config.isOnlyTestNode(), time.Duration(0)
	if drains {
		delay = n.config.ShutdownDelay
	}
	moving, stopMoving := context.WithTimeout(context.Background(), delay+movingTimeout)
	defer stopMoving()
	begun := time.Now() // the leader moves the vote while the clients move, so the two waits don't add up
	releasing, stopReleasing := context.WithCancel(context.Background())
	defer stopReleasing()
	closed := make(chan error, 1)
	go func() {
		ctx, cancel := context.WithTimeout(context.Background(), delay+requestsTimeout)
		defer cancel()
		if drains {
			n.api.Drain(moving)
		}
		n.cluster.WarnBeforeStop(ctx)
		closed <- n.shutdown(ctx, func() { n.cluster.AwaitRelease(releasing, begun) })
	}()
	select {
	case err := <-closed:
		return errors.Join(n.failed(), err)
	case reason := <-n.failure:
		stopMoving() // a node that has failed must not serve for the rest of its delay
		stopReleasing()
		n.proposer.Abort()
		return awaitClosed(closed, reason)
	}
}

// mayServe reports whether the node can still serve requests. If it has left its cluster or has no
// leader, its clients should use another node.
func (n *Node) mayServe() bool {
	_, known, _ := n.group.Leader()
	return known && !n.dir.Identity().Left
}

// stopRemoved stops the node because it has left its cluster. Events in progress fail with an
// error, because the node can't store them anymore.
func (n *Node) stopRemoved() {
	n.proposer.Abort()
	n.stopRunning(ErrLeft)
}

// abandon stops a node that has failed. It closes the Raft port first, because a leader's
// heartbeats would keep the other nodes from electing a new one. Then it tells them why it is
// stopping. For half of failTimeout, the new leader can still store this node's events in progress.
func (n *Node) abandon(reason error) error {
	// If the whole directory is gone, any part may fail first, and its error only names one file.
	if errors.Is(reason, fs.ErrNotExist) {
		reason = cmp.Or(n.dir.CheckPresent(), reason)
	}
	n.config.Logger.Error("the node must stop", "reason", reason)
	time.AfterFunc(failTimeout/2, n.proposer.Abort)
	closed := make(chan error, 1)
	go func() {
		ctx, cancel := context.WithTimeout(context.Background(), requestsTimeout)
		defer cancel()
		err := n.peerListener.Close()
		n.cluster.SayFarewell(reason)
		closed <- errors.Join(err, n.shutdown(ctx, func() {}))
	}()
	return awaitClosed(closed, reason)
}

// awaitClosed waits for the result of shutdown for up to failTimeout, and adds reason to it.
func awaitClosed(closed <-chan error, reason error) error {
	select {
	case err := <-closed:
		return errors.Join(reason, err)
	case <-time.After(failTimeout):
		return errors.Join(reason, errors.New("the node couldn't shut down cleanly"))
	}
}

// failed returns the error that forces the node to stop, or nil.
func (n *Node) failed() error {
	select {
	case err := <-n.failure:
		return err
	default:
		return nil
	}
}

// shutdown stops the parts in an order in which none loses what it depends on: first the API, then
// requests in progress, the backup, the vote, leadership, the background work, and finally everything
// that New opened. ctx bounds the wait for requests.
func (n *Node) shutdown(ctx context.Context, awaitRelease func()) error {
	n.consumers.Stop()
	n.finishRequests(ctx)
	n.recordStart()
	n.recordTime()
	n.closed.Store(true)
	if lost := n.proposer.Drain(drainPatience); lost > 0 {
		n.config.Logger.Error("events that were answered with 202 may be lost: "+
			"no majority has confirmed them before the stop", "events", lost)
	}
	uncopied := n.copyTheRest()
	awaitRelease()
	n.handOverBeforeStop()
	return errors.Join(uncopied, n.stopParts(ctx))
}

// finishRequests closes the API, and waits for the requests in progress until ctx ends.
func (n *Node) finishRequests(ctx context.Context) {
	// A busy node's queue can hold more work than there is time for, and a 429 is better than a broken connection.
	deadline, _ := ctx.Deadline()
	defer time.AfterFunc(time.Until(deadline)-finishTime, n.proposer.RejectWaiting).Stop()
	if err := n.api.Shutdown(ctx); err != nil {
		n.config.Logger.Warn("requests were cut off", "error", err)
	}
}

// handOverBeforeStop passes leadership to another voter, if there is one. It takes no context, because the last
// requests may have used up the stop's time.
func (n *Node) handOverBeforeStop() {
	isOtherVoter := func(s raft.Server) bool { return s.Suffrage == raft.Voter && string(s.ID) != n.group.Self.String() }
	if !slices.ContainsFunc(n.group.FSM.Configuration().Servers, isOtherVoter) {
		return
	}
	err := n.cluster.TransferTo(context.Background(), uuid.Nil)
	if err != nil && !errors.Is(err, consensus.ErrNotLeader) {
		n.config.Logger.Info("stopping as leader", "reason", err)
	}
}

// stopParts ends the background work, and closes everything that New opened.
func (n *Node) stopParts(ctx context.Context) error {
	n.metrics.Clear()
	watch := raftlog.StartWatchdog(closeTimeout, func() {
		n.fail(fmt.Errorf("the disk hangs: the attempt to close the files in %s took more than %s",
			n.config.DataDir, closeTimeout))
	})
	defer watch.Stop()
	n.stopBackground()
	err := n.stopCalls()
	err = errors.Join(err, n.client.Close())
	n.sequencer.Close()
	n.background.Wait()
	if n.dir.Identity().Left {
		if err := n.gossip.Leave(ctx); err != nil {
			n.config.Logger.Info("the others will take this node for failed, though it has left", "error", err)
		}
	}
	return errors.Join(err, n.unwind())
}

// stopCalls waits up to callsTimeout for other nodes' calls in progress, and then closes the Raft
// port.
func (n *Node) stopCalls() error {
	ctx, cancel := context.WithTimeout(context.Background(), callsTimeout)
	defer cancel()
	if err := n.calls.Shutdown(ctx); err != nil {
		n.config.Logger.Info("calls of other nodes were cut off", "error", err)
	}
	return n.peerListener.Close()
}
