// Package reclaim takes removed and erased events out of the store's files, and keeps the tables of blocks in shape.
//
// A commit only hides events. Each node frees their space later, at its own pace, because readers only depend on the
// horizon. So nothing here changes what a reader gets, or the digest. The package can't reach a transaction: the store
// imports it, and only gives it a [Config].
//
// [Reclaimer.KeepDeleting] does all work that rewrites or deletes blocks, one step at a time:
//
//	delete.go  deletes the blocks before the oldest kept event, and their index entries
//	shrink.go  rewrites later blocks without their removed events
//	run.go     replaces emptied blocks with runs
//	join.go    merges the small tables that are left
//	purge.go   overwrites erased events, for the requests in queue.go
//	sweep.go   overwrites removed events, after [Reclaimer.RequestSweep]
//	space.go   delays these steps while they could fill the disk
//
// [Reclaimer.KeepMoving] moves new tables of blocks out of L0. The store's README lists what a crash leaves after each step.
package reclaim
