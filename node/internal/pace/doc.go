// Package pace finds the voters that are much slower than the others, and moves leadership away from them.
//
// Each voter times its log's writes and its round trips to the other voters (timer.go, probe.go). Once per round,
// each node collects these reports (watch.go). The rest is pure, and has no clock or goroutine:
//
//  1. round.go estimates how long a commit would take under each voter, and outliers.go decides which disks count.
//  2. verdict.go compares the voters in pairs over the last rounds, and links.go finds broken links.
//  3. judge.go decides whether this node hands over leadership, and to whom.
//
// For example, n1 leads, its disk takes 50 ms, the other disks take 2 ms, and a round trip takes 1 ms. A commit needs
// the leader's disk and one follower's, so it takes 50 ms under n1, and 3 ms under n2 or n3. After three such rounds,
// n1 is slow, and hands over. If n2's disk took 50 ms too, every majority would include a slow disk. No leader could
// help then, so no node would be slow, and only the status's advice would name the two disks.
//
// A wrong verdict costs an election or a detour. No guarantee depends on it, and nothing is stored.
//
// # When a voter is slow
//
// The times below are those of the default Raft profile, where a round takes 1 s and the floor is 25 ms. They scale
// with the profile ([ScaleOf]), except for the ten minutes.
//
// A voter is slow if its estimate exceeds both the floor and three times another voter's, in three of the last ten
// rounds. If the faster voter exceeds the floor too, as under full load, it takes six of the ten rounds.
//
// Healthy disks have outliers, so writes above the floor only count if five come in a row, if they block the disk for
// 1.5 s, if they are far more common than on another voter, or if they keep freezing the disk for far longer than
// another voter's.
//
// Some probes carry full packets, which reveals a wrong MTU. A probe also fills a jumbo frame once per round, or every
// 15 rounds while no writes are in progress or waiting.
//
// # When a handover waits
//
// docs/troubleshooting.md lists the reasons for operators. Two of them have further thresholds.
//
// After a handover, the other nodes wait for ten minutes before they hand over too. Leading may be what slows a node
// down, and they would otherwise pass leadership around. A new leader skips this wait in two cases:
//   - It has a new fault. In its first 20 s, no voter was much faster. Now it has lost a link, or has been slow for 6 s.
//     Slow links don't count as a new fault if its round trips already grew in those 20 s.
//   - It was already far away as a follower.
//
// Each attempt pauses writes, so a node waits 2 s before its second one, and then twice as long each time, up to ten
// minutes. A leader that commits nothing waits at most 30 s.
package pace
