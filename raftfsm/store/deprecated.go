package store

import (
	"context"
	"io"
)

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

// Verify is [Checkpoint.VerifyContext] without a context.
//
// Deprecated: Use [Checkpoint.VerifyContext].
func (c *Checkpoint) Verify() { c.VerifyContext(context.Background()) }

// OpenArchive is [OpenArchiveContext] without a context.
//
// Deprecated: Use [OpenArchiveContext].
func OpenArchive(r io.ReaderAt, from, to int64, o Options) (*Checkpoint, error) {
	return OpenArchiveContext(context.Background(), r, from, to, o)
}

// Receive is [Store.ReceiveContext] without a context.
//
// Deprecated: Use [Store.ReceiveContext].
func (s *Store) Receive(r io.Reader) (*Incoming, error) {
	return s.ReceiveContext(context.Background(), r)
}

// Verify is [VerifyContext] without a context.
//
// Deprecated: Use [VerifyContext].
func Verify(dir string, o Options) (State, map[string][]byte, error) {
	return VerifyContext(context.Background(), dir, o)
}
