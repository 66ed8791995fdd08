// Package membership decides which nodes belong to the cluster, which can vote, and which must
// leave.
//
// A [Cluster] manages a member's life cycle:
//
//   - It forms a cluster from new nodes, or waits until an existing cluster adds this node (bootstrap.go).
//   - As leader, it adds new nodes, gives them a vote when they have caught up, and removes nodes that
//     were replaced (changes.go, decide.go) or told to leave (leave.go).
//   - With max-voters, it knows who is silent (presence.go), chooses the voters (votes.go), and moves a vote before its
//     node exits (release.go).
//   - It knows whether the majority can rely on this node, and whether it needs this node (majority.go).
//   - It hands leadership to another voter (transfer.go).
//   - It detects whether this node was removed (removed.go), and whether it may start over (rejoin.go).
//   - It detects whether this node's disk was reset to an older state (regression.go).
//   - It describes the cluster to people and to the API (describe.go).
//
// Three guards detect dangerous situations: a full disk ([DiskGuard]), a second process with this
// node's id ([Twin]), and another cluster that continues the same log, for example from a backup
// ([Guard]).
//
// All of them work with the responses to one round of questions each second ([Cluster.Ask]). Only
// Guard and Twin also contact addresses where no member is known to run.
//
// Guarantees:
//
//   - New nodes form one cluster or none, no matter how many of them crash or are unreachable.
//   - No membership change leaves the voters without a live majority.
//   - A dead voter remains in the configuration until another node has replaced it or someone removes it. With
//     max-voters, it can lose its vote first, and only then be forgotten.
//   - A removed node never comes back under its old id, unless it had never heard from the cluster.
//
// Gossip reports which nodes exist. It may be wrong or late, so this package asks the nodes
// themselves before important decisions. Other packages commit configurations (consensus), store a
// node's identity (datadir) and run gossip (gossip).
package membership
