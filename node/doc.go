// Package node runs one node of a cluster. It starts the parts in its subpackages, connects them,
// and provides the methods that a program or the HTTP API calls.
//
// [New] opens the data directory and starts to take part in the cluster. [Node.Run] runs the node
// until its context ends, or until a failure forces it to stop.
//
// To embed a node in your program, wait for it with [Node.WaitReady], and use it through [Node.Client].
// [Node.Handler] and [Node.Collector] add it to your own HTTP server and metrics. The guide docs/go.md
// has a whole example.
//
// Guarantees:
//   - When [Node.Publish] returns no error, a quorum has the events on disk.
//   - An event is stored once, no matter how often it is published or which nodes receive it.
//   - An error distinguishes events that were not stored from events that may have been stored.
//     Retrying is safe in both cases.
//   - After a failed write or corrupted data, the node stops, and deletes nothing. It only repairs what
//     needs no guess: a single flipped bit at the end of its Raft log, or entries that other nodes still have.
//
// Subpackages and their jobs:
//   - ingest combines many small requests into a few large Raft entries.
//   - consume serves durable consumers, aggregate computes totals, and retention removes old events.
//   - consensus runs the Raft group, finds the leader and makes reads linearizable.
//   - membership decides which nodes belong to the cluster and which can vote.
//   - transport and rpc connect the nodes.
//   - metrics exports Prometheus metrics.
//   - raftlog and datadir keep the Raft log and the node's identity on disk.
//   - package raftfsm detects duplicates and stores events.
//
// # Fixed buffers
//
// A node has at most 16 batches, or 2 MiB, on their way to the leader. It keeps the newest 4 MiB of
// events in memory, and 8 MiB for the workers of each of up to 4 consumers. Once it has received
// 64 MiB of entries that it hasn't stored yet, the leader sends entries only to the others until the
// node has caught up. docs/configuration.md has the other limits.
package node
