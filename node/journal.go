package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/oncelog/oncelog/node/datadir"
	"github.com/oncelog/oncelog/node/internal/part"
	"github.com/oncelog/oncelog/node/membership"
	"github.com/oncelog/oncelog/node/raftlog"
	"github.com/oncelog/oncelog/raftfsm/store"
)

const (
	// probation is how long a node must be ready after an upgrade before it starts its journal. Until then, the
	// earlier version can take over again, even after a crash.
	probation = time.Minute
	// readyPoll is how often a node without a journal checks whether it's ready.
	readyPoll = 100 * time.Millisecond
	// journalRetry is the pause after the journal couldn't be created, for example on a full disk.
	journalRetry = 10 * time.Second
)

// runJournal keeps a journal in front of the Raft log, until ctx ends. It only creates one while the node is
// ready, so that a start or an election doesn't share the disk with that, and the disk's reserve stays free.
func (n *Node) runJournal(ctx context.Context) {
	if !n.dir.Identity().Settled {
		if !n.awaitReadyFor(ctx, n.config.probation) {
			return
		}
		n.config.Logger.Info("starting the Raft log's journal; if this node crashes from now on, " +
			`run "oncelog drain-journal" before you go back to an earlier version`)
	}
	for n.awaitReadyFor(ctx, 0) {
		if err := n.group.Log.RunJournal(ctx); err != nil && n.running.Err() == nil {
			n.config.Logger.Warn("the Raft log has no journal, so commits are slower; retrying", "error", err)
			part.Sleep(ctx, journalRetry)
		}
	}
}

// awaitReadyFor waits until the node has been ready for some time without interruption. It returns false if
// ctx ends first.
func (n *Node) awaitReadyFor(ctx context.Context, length time.Duration) bool {
	for since := time.Now(); part.Sleep(ctx, readyPoll); {
		if n.Ready(ctx) != nil {
			since = time.Now()
		} else if time.Since(since) >= length {
			return true
		}
	}
	return false
}

// HasJournal reports whether a crash has left a journal in the directory of a stopped node. Versions up to
// 0.7.0 refuse such a directory. The error is an [ErrDirectoryInUse] if the node is running.
func HasJournal(dir string) (bool, error) {
	own, lock, err := datadir.OpenStopped(dir)
	if err != nil {
		return false, err
	}
	return own.MayHaveJournal(), datadir.Release(lock)
}

// Drained describes what [DrainJournal] found.
type Drained struct {
	// HadJournal is false if there was nothing to do.
	HadJournal bool
	// Damage is evidence that the Raft log has lost entries, or nil. It's on record in the directory, so the
	// node won't vote until it has caught up with the others.
	Damage error
}

// DrainJournal moves the entries in the journal of a crashed node to its Raft log, and removes the journal, so
// that versions up to 0.7.0 can open the directory. A start and a normal stop do the same. If DrainJournal is
// interrupted, you can call it again. The error is an [ErrDirectoryInUse] if the node is running.
func DrainJournal(dir string) (d Drained, err error) {
	defer func() { err = withAdvice(err) }()
	if d.HadJournal, err = HasJournal(dir); err != nil || !d.HadJournal {
		return d, err
	}
	name, cluster, err := Identify(dir)
	if err != nil {
		return d, err
	}
	// Opening would put an empty log in the place of a lost one.
	if err := checkParts(dir, cluster); err != nil {
		return d, err
	}
	opened, err := datadir.Open(dir, name)
	if err != nil {
		return d, err
	}
	defer func() { err = errors.Join(err, opened.Close()) }()
	lost := func(committed store.RaftPosition, evidence error) error {
		d.Damage = evidence
		return membership.NoteLoss(opened, committed)
	}
	if err := raftlog.DrainJournal(dir, raftlog.Options{Lost: lost, AnnounceJournal: opened.AnnounceJournal}); err != nil {
		return d, fmt.Errorf("drain the journal: %w", err)
	}
	return d, nil
}
