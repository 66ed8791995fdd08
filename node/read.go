package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"time"

	"github.com/google/uuid"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/backup"
	"github.com/oncelog/oncelog/node/consensus"
	"github.com/oncelog/oncelog/node/internal/erase"
	"github.com/oncelog/oncelog/node/membership"
	"github.com/oncelog/oncelog/node/rpc"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// Events yields the stored events that q selects, up to the last event that existed when the
// iteration began. An error also ends the iteration: an [oncelog.ErrUnavailable] if c requests a
// linearizable read and no quorum replied in time.
func (n *Node) Events(ctx context.Context, q oncelog.Query, c oncelog.Consistency) iter.Seq2[oncelog.Record, error] {
	return func(yield func(oncelog.Record, error) bool) {
		if err := n.prepare(ctx, c); err != nil {
			yield(oncelog.Record{}, err)
			return
		}
		n.group.Store.Events(ctx, q)(yield)
	}
}

// Event returns the event at a position. The error is an [oncelog.ErrNotFound] if the log has no
// such event, an [oncelog.ErrTrimmed] if retention removed it, or an [oncelog.ErrErased].
func (n *Node) Event(ctx context.Context, id uint64) (oncelog.Record, error) {
	r, err := n.find(ctx, oncelog.Query{After: id - 1, Before: id + 1}, id)
	if isGone(err) && n.IsErased(id) {
		err = oncelog.ErrErased
	}
	return r, err
}

// EventByKey returns the event with a topic and an event_id. The errors are those of [Node.Event].
func (n *Node) EventByKey(ctx context.Context, key oncelog.Key) (oncelog.Record, error) {
	if key.EventID == "" { // The query would select any event of the topic.
		return oncelog.Record{}, oncelog.ErrNotFound
	}
	r, err := n.find(ctx, oncelog.Query{Topics: []string{key.Topic}, EventID: key.EventID}, 1)
	if isGone(err) && n.isErasedKey(key) {
		err = oncelog.ErrErased
	}
	return r, err
}

// isGone reports whether an error of find could also mean that the event was erased.
func isGone(err error) bool {
	return errors.Is(err, oncelog.ErrNotFound) || errors.Is(err, oncelog.ErrTrimmed)
}

// find returns the event that q selects. If there is none, find repeats the query with
// [oncelog.Query.Whole] set to whole, which fails if retention removed the event.
func (n *Node) find(ctx context.Context, q oncelog.Query, whole uint64) (oncelog.Record, error) {
	q.Limit = 1
	for record, err := range n.Events(ctx, q, oncelog.Linearizable) {
		return record, err
	}
	q.Whole = whole
	for record, err := range n.Events(ctx, q, oncelog.Stale) {
		return record, err
	}
	return oncelog.Record{}, oncelog.ErrNotFound
}

// Stats returns the log's counters and this node's progress.
func (n *Node) Stats(ctx context.Context, c oncelog.Consistency) (oncelog.Stats, error) {
	if err := n.prepare(ctx, c); err != nil {
		return oncelog.Stats{}, err
	}
	s, digest := n.group.FSM.State()
	stats := n.newStats(s.Applied, s.Counters, s.Retained)
	stats.Topics, stats.Digest = s.Topics, digest.String()
	return stats, nil
}

// These constants limit the topics and consumers in a frame.
const (
	shownTopics    = 100
	shownConsumers = 8
)

// briefStats returns statistics that are cheap even with many topics: they include only the largest
// topics and no digest. It also returns the total number of topics.
func (n *Node) briefStats() (stats oncelog.Stats, all int) {
	progress := n.group.Store.Progress()
	stats = n.newStats(progress.Applied, progress.Counters, progress.Retained)
	stats.Topics, all = n.group.Store.LargestTopics(shownTopics)
	return stats, all
}

// newStats returns statistics without the topics and the digest.
func (n *Node) newStats(applied store.RaftPosition, c store.Counters, retained uint64) oncelog.Stats {
	stats := oncelog.Stats{
		Received:     c.Received,
		Unique:       c.Unique,
		Duplicates:   c.Duplicates,
		Conflicts:    c.Conflicts,
		Retained:     retained,
		AppliedIndex: applied.Index,
		Term:         n.group.CurrentTerm(),
		Node:         n.config.Name,
		Uptime:       time.Since(n.started),
	}
	if leader, known, _ := n.group.Leader(); known {
		stats.Leader = n.cluster.NameOf(leader)
	}
	return stats
}

// prepare waits until this node has applied everything that a read with consistency c must see.
func (n *Node) prepare(ctx context.Context, c oncelog.Consistency) error {
	if c == oncelog.Stale {
		return nil
	}
	if err := n.guard.Err(oncelog.ErrUnavailable); err != nil {
		return err // the events since the backup are in the other cluster
	}
	ctx, cancel := n.withTimeout(ctx)
	defer cancel()
	return cmp.Or(n.group.CatchUp(ctx), n.guard.Await(ctx))
}

// Cluster returns the members of the cluster as this node knows them, and the progress that each
// member last reported. This node asks all members once a second. Cluster needs no quorum.
func (n *Node) Cluster(ctx context.Context) (oncelog.Cluster, error) {
	return n.monitor.View(ctx)
}

// clusterNow returns the cluster with the replies of its nodes, as [membership.Cluster.View] does,
// and adds when this node's next token expires.
func (n *Node) clusterNow(asked time.Time, answers map[uuid.UUID]membership.Answer) oncelog.Cluster {
	c := n.cluster.View(asked, answers)
	c.TokenExpires = n.tokens.NextExpiry(asked)
	return c
}

// Watch returns this node's history of the last 15 minutes, followed by one frame per second until
// ctx ends.
func (n *Node) Watch(ctx context.Context) (oncelog.History, iter.Seq[oncelog.Frame]) {
	past, frames := n.monitor.Watch(ctx)
	return past, func(yield func(oncelog.Frame) bool) {
		for f := range frames {
			if f.Consumers, f.ConsumerCount = n.consumers.FurthestBehind(ctx, shownConsumers); !yield(f) {
				return
			}
		}
	}
}

// Ready returns nil if the node can serve requests: its log accepts events, it has caught up with
// the leader, and its disk has enough space. Otherwise, the error names the problem.
func (n *Node) Ready(ctx context.Context) error {
	if err := cmp.Or(n.guard.Err(oncelog.ErrUnavailable), n.disk.Err()); err != nil {
		return err
	}
	if n.dir.Identity().ClusterID == uuid.Nil {
		return fmt.Errorf("%w: the node is not in a cluster yet", oncelog.ErrUnavailable)
	}
	ctx, cancel := context.WithTimeout(ctx, consensus.RoundTimeout)
	defer cancel()
	return cmp.Or(n.group.CatchUp(ctx), n.guard.MayAccept(oncelog.ErrUnavailable))
}

// TransferLeadership hands leadership to the node named to, or to any other node if to is "". It
// returns the new leader's name.
func (n *Node) TransferLeadership(ctx context.Context, to string) (string, error) {
	target := uuid.Nil
	if to != "" {
		var err error
		if target, err = n.cluster.IDOf(to); err != nil {
			return "", err
		}
	}
	leader, known, _ := n.group.Leader()
	if !known {
		return "", fmt.Errorf("%w: no leader is known", oncelog.ErrUnavailable)
	}
	if leader == target {
		return to, nil
	}
	if err := n.cluster.TransferFrom(ctx, leader, target); err != nil {
		return "", err
	}
	for {
		next, known, moved := n.group.Leader()
		if known && next != leader {
			return n.cluster.NameOf(next), nil
		}
		select {
		case <-moved:
		case <-ctx.Done():
			return "", fmt.Errorf("%w: leadership was handed over and no new leader is known yet", oncelog.ErrUnavailable)
		}
	}
}

// Leave removes a node from the cluster, by its name or id. The node stops when it learns of its
// removal, and its data directory can't be used again. A node that doesn't respond is removed only
// with force.
//
// The error is an [oncelog.ErrNotFound], an [oncelog.ErrRefused] if the remaining voters would have
// no majority, or an [oncelog.ErrUnavailable] if no leader was found in time. If an ErrUnavailable
// is also an [oncelog.ErrOutcomeUnknown], the node may have left or may still be removed.
func (n *Node) Leave(ctx context.Context, node string, force bool) (oncelog.Departure, error) {
	ctx, cancel := n.withTimeout(ctx)
	defer cancel()
	var unanswered error // from an attempt that may have removed the node, even if a later attempt fails differently
	for {
		leader, known, moved := n.group.Leader()
		reply, err := membership.LeaveReply{}, fmt.Errorf("%w: no leader is known", oncelog.ErrNotApplied)
		if known {
			reply, err = n.askToLeave(ctx, leader, membership.LeaveRequest{Node: node, Force: force})
		}
		if errors.Is(err, oncelog.ErrOutcomeUnknown) {
			unanswered = err
		}
		if err == nil && reply.Leads {
			err = n.cluster.TransferFrom(ctx, leader, uuid.Nil)
		} else if err == nil {
			return reply.Departed, reply.Err()
		}
		select {
		case <-moved:
		case <-time.After(rpc.RetryPause):
		case <-ctx.Done():
			err = cmp.Or(unanswered, err)
			outcome := "may or may not have left"
			if errors.Is(err, oncelog.ErrNotApplied) {
				outcome = "has not left"
			}
			return oncelog.Departure{}, fmt.Errorf("%w: node %s %s: %w", oncelog.ErrUnavailable, node, outcome, errors.Join(err, context.Cause(ctx)))
		}
	}
}

func (n *Node) askToLeave(ctx context.Context, leader uuid.UUID, r membership.LeaveRequest) (reply membership.LeaveReply, err error) {
	if leader == n.group.Self {
		return n.cluster.ServeLeave(ctx, r)
	}
	err = n.client.PostJSON(ctx, leader, rpc.MethodLeave, r, &reply)
	return reply, err
}

// Retention returns the retention rules, ordered by topic.
func (n *Node) Retention(ctx context.Context) ([]oncelog.RetentionRule, error) {
	return n.retention.All(ctx)
}

// SetRetention sets the rule for a topic. Within seconds, all nodes remove the events that exceed
// it, oldest first. The error is an [oncelog.ErrInvalid] if the rule has no limit, and an
// [oncelog.ErrRefused] if there are already 1,000 rules.
func (n *Node) SetRetention(ctx context.Context, rule oncelog.RetentionRule) error {
	return n.retention.Set(ctx, rule)
}

// RemoveRetention removes the rule for a topic. Events that the rule removed don't come back. The
// error is an [oncelog.ErrNotFound] if the rule doesn't exist.
func (n *Node) RemoveRetention(ctx context.Context, topic string) error {
	ctx, cancel := n.withTimeout(ctx)
	defer cancel()
	return n.retention.Remove(ctx, topic)
}

// Backup returns a backup of the whole log as one stream, and its exact size in bytes. Package
// backup documents the format. With a linearizable read, the backup contains everything
// acknowledged before the call, and nothing of the events that were erased before it. If the store
// isn't purged in time, the error is an [oncelog.ErrUnavailable]. The caller must close the stream;
// until then, files that the store no longer needs still use disk space.
func (n *Node) Backup(ctx context.Context, c oncelog.Consistency) (io.ReadCloser, int64, error) {
	if err := n.prepare(ctx, c); err != nil {
		return nil, 0, err
	}
	erasure := uint64(0)
	if c != oncelog.Stale {
		erasure = n.group.FSM.Erasures().Index
	}
	ctx, cancel := n.withTimeout(ctx)
	defer cancel()
	if err := n.eraser.AwaitStore(ctx, erasure); err != nil {
		return nil, 0, err
	}
	b, err := backup.New(n.group.Store, backup.Info{
		Node: n.config.Name, NodeID: n.dir.Identity().NodeID, Program: n.config.Version, MadeAt: n.config.Clock().UTC(),
	})
	if err != nil {
		return nil, 0, err
	}
	if b.Purged() < erasure { // a snapshot from the leader has replaced the store in between
		return nil, 0, errors.Join(erase.ErrPurging, b.Close())
	}
	return b, b.Size, nil
}
