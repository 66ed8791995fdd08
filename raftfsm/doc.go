// Package raftfsm is the replicated state machine. Every node applies the committed entries of the
// Raft log in order, so all nodes store the same events at the same positions.
//
// This package is part of the implementation. Programs should use package node, cluster or
// httpapi/client instead.
//
// The package guarantees:
//   - The state after an entry depends only on the entries up to it. Clocks, random
//     numbers, environment variables and the iteration order of maps don't affect it. The
//     leader writes the time into the entry. Nodes divide the log into transactions
//     differently, and that doesn't affect the state either.
//   - The changes of an entry and the applied index reach the store in the same
//     transaction. Entries up to the applied index are skipped.
//   - If a node proposes a batch of events again, the batch is applied and counted once,
//     and returns the same result each time (see session.go).
//   - The state machine stops at the first entry that it can't apply. If it skipped the
//     entry and continued, the nodes' states could differ.
//
// Package node decides who leads, how proposals reach the leader, and which nodes are members.
// Package store stores the data.
package raftfsm
