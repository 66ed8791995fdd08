package consensus

import "context"

// PurgeLog is [raftlog.Log.Purge] for the log that Raft is using. The log then counts as purged up
// to index, but only loses the entries up to cut, because the later ones contain nothing that is erased.
func (g *Group) PurgeLog(ctx context.Context, index, cut uint64) error {
	// Purge truncates too, but neither flushes the store nor clears Raft's cache.
	if err := g.truncate(cut); err != nil {
		return err
	}
	return g.Log.Purge(ctx, index, cut)
}

// CutLog is [raftlog.Log.Cut] for the log that Raft is using.
func (g *Group) CutLog(ctx context.Context, cut uint64) error {
	if err := g.truncate(cut); err != nil {
		return err
	}
	return g.Log.Cut(ctx, cut)
}

// truncate drops the entries up to an applied one from the log.
func (g *Group) truncate(through uint64) error {
	// Only entries that the store has on disk may leave the log.
	if _, err := g.Store.Flush(); err != nil {
		return err
	}
	// Go through Raft's cache. It would otherwise keep the last entries, and Raft could send them to a
	// follower.
	return g.recent.DeleteRange(0, through)
}
