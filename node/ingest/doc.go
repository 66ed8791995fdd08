// Package ingest combines many small events into a few large entries of the Raft log. A commit
// costs each node the same few disk writes, no matter how large the entry is, so large entries
// store more events per second.
//
// This package is part of the implementation. Programs should use package node, cluster or
// httpapi/client instead.
//
// Events pass through two stages. On the node that received them, a [Proposer] combines the events
// of all requests into batches, and resends each batch until the leader has responded. On the
// leader, a [Sequencer] combines the batches of all nodes into entries. Events that arrive while
// others are in flight go into the next batch or entry. Only a crowded Sequencer also waits for more.
//
// Operations, which change tokens, retention and consumers, take the same path. In a Proposer, they
// have their own queue and batches, so operations and events don't compete for space. Holds and
// releases share the queue of events, but have their own batches too.
//
// Terms, from small to large:
//   - A piece is the part of a request's events that can be in flight at a time. A request submits its
//     next piece once the previous one is stored.
//   - A batch is one or more pieces that a node sends together. Its session and number identify it.
//   - A command is an encoded batch, which the node's [Proposer] submits to the leader.
//   - An entry contains one or more commands, which the leader commits together.
//   - Pieces and batches are in flight from their first attempt until they have a result.
//
// Guarantees:
//   - The positions of a request's events follow their order in the request. If only a part of a request
//     is stored, it is always the first part.
//   - A retried batch keeps its session and number, so the state machine applies it only once. There are two
//     exceptions: the batch gets a new session if the state machine has rejected its own, and it may get a
//     new number while it waits for disk space.
//   - An [oncelog.ErrNotApplied] or [oncelog.ErrDiskFull] means that the events aren't stored and never
//     will be. If they may have been stored, the error is an [oncelog.ErrOutcomeUnknown].
//   - The memory for events and operations is bounded. A request that doesn't fit, or that would probably
//     wait too long, immediately fails with an [oncelog.ErrQueueFull].
//
// The package doesn't validate events. The function passed to [NewProposer] finds and contacts the
// leader, and the function passed to [NewSequencer] commits entries. Package raftfsm makes sure
// that a batch is applied only once.
package ingest
