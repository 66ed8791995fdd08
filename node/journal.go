package node

import (
	"context"
	"time"

	"github.com/oncelog/oncelog/internal/sleep"
)

const (
	// journalPoll is how often a node without a journal checks whether it can create one.
	journalPoll = 100 * time.Millisecond
	// journalRetry is the pause after the journal couldn't be created, for example on a full disk.
	journalRetry = 10 * time.Second
)

// runJournal keeps a journal in front of the Raft log, until ctx ends.
func (n *Node) runJournal(ctx context.Context) {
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
