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
package pace
