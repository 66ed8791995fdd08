package raftlog

import (
	"context"

	"github.com/hashicorp/raft"
)

// SkipHeld is the former name of [Log.SkipTruncated].
//
// Deprecated: Use [Log.SkipTruncated].
func (l *Log) SkipHeld(r *raft.AppendEntriesRequest) { l.SkipTruncated(r) }

// Purge is [Log.PurgeKeeping] without entries to keep.
//
// Deprecated: Use [Log.PurgeKeeping].
func (l *Log) Purge(ctx context.Context, through uint64) error {
	return l.PurgeKeeping(ctx, through, through)
}
