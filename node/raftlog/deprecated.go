package raftlog

import "github.com/hashicorp/raft"

// SkipHeld is the former name of [Log.SkipTruncated].
//
// Deprecated: Use [Log.SkipTruncated].
func (l *Log) SkipHeld(r *raft.AppendEntriesRequest) { l.SkipTruncated(r) }
