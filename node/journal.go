package node

import (
	"context"
	"errors"
	"time"

	"github.com/oncelog/oncelog/httpapi/sleep"
	"github.com/oncelog/oncelog/node/datadir"
	"github.com/oncelog/oncelog/node/raftlog"
)

const (
	// probation is how long a node must be ready after an upgrade before it starts its journal. Until then, the
	// earlier version can take over again, even after a crash. probationChecks is how often it checks.
	probation       = time.Minute
	probationChecks = 60
	// journalPoll is how often a node without a journal checks whether it can create one.
	journalPoll = 100 * time.Millisecond
	// journalRetry is the pause after the journal couldn't be created, for example on a full disk.
	journalRetry = 10 * time.Second
)

// runJournal keeps a journal in front of the Raft log, until ctx ends.
func (n *Node) runJournal(ctx context.Context) {
	if !n.dir.Identity().Settled {
		if !n.awaitProbation(ctx) {
			return
		}
		n.config.Logger.Info("starting the Raft log's journal; " +
			`to go back to an earlier version after a crash, run "oncelog drain-journal" first`)
	}
	for sleep.For(ctx, journalPoll) {
		// An election shouldn't share the disk with the new file, and the disk's reserve must stay free.
		if !n.mayServe() || n.disk.Err() != nil {
			continue
		}
		if err := n.group.Log.RunJournal(ctx); err != nil && n.running.Err() == nil {
			n.config.Logger.Warn("the Raft log has no journal, so commits are slower; retrying", "error", err)
			sleep.For(ctx, journalRetry)
		}
	}
}

// awaitProbation waits until the node has been ready without interruption for its probation. It returns false
// if ctx ends first.
func (n *Node) awaitProbation(ctx context.Context) bool {
	for since := time.Now(); sleep.For(ctx, n.config.probation/probationChecks); {
		if n.Ready(ctx) != nil {
			since = time.Now()
		} else if time.Since(since) >= n.config.probation {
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

// DrainJournal moves the entries in the journal of a crashed node to its Raft log, and removes the journal, so
// that versions up to 0.7.0 can open the directory. A start and a normal stop do the same. DrainJournal reports
// whether there was a journal. If it's interrupted, you can call it again.
//
// The error is an [ErrDirectoryInUse] if the node is running, and an [oncelog.ErrCorrupt] if the journal is
// damaged. An earlier version wouldn't know about the damage, so the journal then stays.
func DrainJournal(dir string) (found bool, err error) {
	defer func() { err = withAdvice(err) }()
	if found, err = HasJournal(dir); err != nil || !found {
		return found, err
	}
	name, cluster, err := Identify(dir)
	if err != nil {
		return true, err
	}
	// Opening would put an empty log in the place of a lost one.
	if err := checkParts(dir, cluster); err != nil {
		return true, err
	}
	opened, err := datadir.Open(dir, name)
	if err != nil {
		return true, err
	}
	err = raftlog.DrainJournal(dir, opened.Identity().NodeID, cluster, opened.AnnounceJournal)
	return true, errors.Join(err, opened.Close())
}
