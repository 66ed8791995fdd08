// Package consensus runs this node's part of a Raft group with hashicorp/raft.
//
// A [Group] starts and stops Raft and proposes commands. It also adds what Raft lacks:
//
//   - It reports which node leads, and when this node is ready to lead (leader.go).
//   - It makes reads linearizable on any node (reads.go).
//   - It starts an election as soon as a quorum agrees that the leader is lost (lostleader.go).
//   - It hands over leadership, on request or if this node can't open its term (handover.go).
//   - It gives elections more time if a vote takes long (slowvote.go).
//   - It keeps a node that can't hold its lease from winning every election (reelection.go).
//   - Its transport has flow control (transport.go).
//   - If the round trip to a follower takes 10 ms or more, it sends entries without waiting for the
//     previous response. For nearer followers, a few large requests are faster (pipeline.go, distance.go).
//   - On a busy follower, it collects small committed entries for 4 ms and applies them together, because
//     a transaction for each would take CPU time from new commits (pacer.go).
//
// Guarantees:
//
//   - If a command fails with an oncelog.ErrNotApplied, it isn't in the log and never will be.
//   - After [Group.CatchUp], this node has applied everything that was acknowledged before the call.
//   - No entry is committed before a quorum, including the leader, has it on disk.
//
// Other packages handle the log on disk (raftlog), the meaning of commands (raftfsm), connections
// (transport) and membership (membership).
//
// README.md explains what the package assumes about Raft, and what happens after a crash or a
// pause.
package consensus
