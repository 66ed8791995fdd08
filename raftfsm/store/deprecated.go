package store

// This file keeps the former names of this package working.

// Position is the former name of [RaftPosition].
//
// Deprecated: Use [RaftPosition].
type Position = RaftPosition

// Position is the former name of [Checkpoint.RaftPosition].
//
// Deprecated: Use [Checkpoint.RaftPosition].
func (c *Checkpoint) Position() RaftPosition { return c.RaftPosition() }

// Position is the former name of [Incoming.RaftPosition].
//
// Deprecated: Use [Incoming.RaftPosition].
func (i *Incoming) Position() RaftPosition { return i.RaftPosition() }

// Mark is the former name of [StateHash].
//
// Deprecated: Use [StateHash].
type Mark = StateHash

// HasMark is the former name of [HasStateHash].
//
// Deprecated: Use [HasStateHash].
func HasMark(index uint64) bool { return HasStateHash(index) }

// Erasure is the former name of [PurgeRequest].
//
// Deprecated: Use [PurgeRequest].
type Erasure = PurgeRequest
