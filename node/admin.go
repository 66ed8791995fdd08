package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"time"

	"github.com/google/uuid"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/backup"
	"github.com/oncelog/oncelog/node/internal/consensus"
	"github.com/oncelog/oncelog/node/internal/erase"
	"github.com/oncelog/oncelog/node/internal/membership"
)

// Cluster returns the members of the cluster as this node knows them, and the progress that each
// member last reported. This node asks all members once a second. Cluster needs no quorum.
func (s service) Cluster(ctx context.Context) (oncelog.Cluster, error) {
	if err := s.checkOpen(oncelog.ErrUnavailable); err != nil {
		return oncelog.Cluster{}, err
	}
	return s.monitor.View(ctx)
}

// clusterNow returns the cluster with the replies of its nodes, as [membership.Cluster.View] does,
// and adds when this node's next token expires, how absent members would catch up, what is slow, the backups,
// and the skipped usage.
func (n *Node) clusterNow(asked time.Time, answers map[uuid.UUID]membership.Answer) oncelog.Cluster {
	c := n.cluster.View(asked, answers)
	n.tracker.Describe(&c, answers)
	n.pace.Describe(&c)
	c.Backup = n.backupStatus(&c, answers)
	c.SkippedUsage = n.skippedUsage()
	c.TokenExpires = n.tokens.NextExpiry(asked)
	return c
}

// Watch returns this node's history of the last 15 minutes, followed by one frame per second until
// ctx ends.
func (s service) Watch(ctx context.Context) (oncelog.History, iter.Seq[oncelog.Frame]) {
	past, frames := s.monitor.Watch(ctx)
	return past, func(yield func(oncelog.Frame) bool) {
		for f := range frames {
			f.Consumers, f.ConsumerCount = s.consumers.FurthestBehind(ctx, shownConsumers)
			if !yield(f) {
				return
			}
		}
	}
}

// Ready returns nil if the node can serve requests, and another node may stop: its log accepts events, it has caught
// up with the leader, its disk has enough space, it has a vote or needs none, and any dead node that it replaces was
// removed. Otherwise, the error names the problem. A new node already serves requests a few seconds before it's ready.
func (n *Node) Ready(ctx context.Context) error {
	if err := n.checkServing(oncelog.ErrUnavailable); err != nil {
		return err
	}
	if err := n.disk.Err(); err != nil {
		return err
	}
	if n.dir.Identity().ClusterID == uuid.Nil {
		return fmt.Errorf("%w: the node is not in a cluster yet", oncelog.ErrUnavailable)
	}
	ctx, cancel := context.WithTimeout(ctx, consensus.RoundTimeout)
	defer cancel()
	if err := n.group.CatchUp(ctx); err != nil {
		return err
	}
	if err := n.guard.MayAccept(oncelog.ErrUnavailable); err != nil {
		return err
	}
	if err := n.cluster.CheckVote(ctx); err != nil {
		return fmt.Errorf("%w: %w", oncelog.ErrUnavailable, err)
	}
	return nil
}

// TransferLeadership hands leadership to the node named to, or to any other node if to is "". It
// returns the new leader's name. A node that is named keeps leading even if it's slow, unless it
// becomes much slower.
func (s service) TransferLeadership(ctx context.Context, to string) (string, error) {
	if err := s.checkOpen(oncelog.ErrUnavailable); err != nil {
		return "", err
	}
	target := uuid.Nil
	if to != "" {
		var err error
		if target, err = s.cluster.IDOf(to); err != nil {
			return "", err
		}
	}
	leader, known, _ := s.group.Leader()
	if !known {
		return "", fmt.Errorf("%w: no leader is known", oncelog.ErrUnavailable)
	}
	if target != uuid.Nil {
		s.pace.Name(ctx, target)
	}
	if leader == target {
		return to, nil
	}
	if err := s.cluster.TransferFrom(ctx, leader, target); err != nil {
		return "", err
	}
	for {
		next, known, moved := s.group.Leader()
		if known && next != leader {
			return s.cluster.NameOf(next), nil
		}
		select {
		case <-moved:
		case <-ctx.Done():
			return "", fmt.Errorf("%w: leadership was handed over and no new leader is known yet",
				oncelog.ErrUnavailable)
		}
	}
}

// Retention returns the retention rules, ordered by topic.
func (s service) Retention(ctx context.Context) ([]oncelog.RetentionRule, error) {
	return s.retention.All(ctx)
}

// RetentionCutoff returns the position of the first event that a rule with this [oncelog.RetentionRule.MaxAge] would
// keep now. Events don't age while the cluster has no leader, so their ProcessedAt can't tell that.
func (s service) RetentionCutoff(ctx context.Context, age time.Duration) (uint64, error) {
	return s.retention.Cutoff(ctx, age)
}

// SetRetention sets the rule for a topic. Within seconds, all nodes remove the events that exceed
// it, oldest first. The error is an [oncelog.ErrInvalid] if the rule has no limit, and an
// [oncelog.ErrRefused] if there are already 1,000 rules.
func (s service) SetRetention(ctx context.Context, rule oncelog.RetentionRule) error {
	return s.retention.Set(ctx, rule)
}

// RemoveRetention removes the rule for a topic. Events that the rule removed don't come back. The
// error is an [oncelog.ErrNotFound] if the rule doesn't exist.
func (s service) RemoveRetention(ctx context.Context, topic string) error {
	ctx, cancel := s.withTimeout(ctx)
	defer cancel()
	return s.retention.Remove(ctx, topic)
}

// Backup returns a backup of the whole log as one stream, and its exact size in bytes. Package
// backup documents the format. With a linearizable read, the backup contains everything
// acknowledged before the call, and nothing of the events that were erased or removed before it. The caller must
// close the stream; until then, files that the store no longer needs still use disk space.
//
// timeout limits the wait for a majority and for erasures. Then the error is an [oncelog.ErrUnavailable].
// Only ctx limits the purge of removed events, because each retry would have to wait for newer removals.
func (s service) Backup(ctx context.Context, c oncelog.Consistency, timeout time.Duration) (io.ReadCloser, int64, error) {
	if s.config.TestClock != nil { // a restored cluster would keep the made-up time
		return nil, 0, fmt.Errorf("%w: a node with a test clock has no backups; export its events instead", oncelog.ErrRefused)
	}
	var erasure, removed uint64
	if c != oncelog.Stale {
		var err error
		if erasure, err = s.awaitErasures(ctx, timeout); err != nil {
			return nil, 0, err
		}
		removed, err = s.eraser.SweepStore(ctx)
		if errors.Is(err, oncelog.ErrDiskFull) {
			return nil, 0, fmt.Errorf(`%w; a backup with the consistency "stale" needs no purge`, err)
		}
		if err != nil {
			return nil, 0, err
		}
	}
	b, err := s.newBackup()
	if err != nil {
		return nil, 0, err
	}
	if b.Purged() < erasure || b.Swept() < removed { // a snapshot from the leader has replaced the store in between
		return nil, 0, errors.Join(erase.ErrPurging, b.Close())
	}
	return b, b.Size, nil
}

// awaitErasures waits until this node is up to date, and its store is purged. It returns the last erasure's index.
func (n *Node) awaitErasures(ctx context.Context, timeout time.Duration) (uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if err := n.prepare(ctx, oncelog.Linearizable); err != nil {
		return 0, err
	}
	erasure := n.group.FSM.Erasures().Index
	return erasure, n.eraser.AwaitStore(ctx, erasure)
}

func (n *Node) newBackup() (*backup.Backup, error) {
	return backup.New(n.group.Store, backup.Info{
		Node: n.config.Name, NodeID: n.dir.Identity().NodeID, Program: n.config.Version, MadeAt: n.config.Clock().UTC(),
	})
}
