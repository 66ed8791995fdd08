// Package read answers queries for events, and passes the events of a total to its workers. It sees the store through
// a [view.Store], so it can't change anything.
//
// Every read starts with a plan (plan.go), which fixes the range of ids and the horizon, and chooses an index. Indexes
// only rule out blocks. Which of a block's events a query selects is decided in one place, selector.go. There are
// three kinds of reads:
//
//   - A list by position (events.go) gets one block after the other from a blockScan (blocks.go). That scan may use
//     the topic index, the time index (blocks_in_span.go) or the field index (blocks_by_field.go), and jumps over
//     removed events (blocks_kept.go). gaps.go tells the reader if retention has removed an event that it needs.
//   - A list by timestamp (time.go) finds the next events in the time index (time_scan.go), and sorts them. With
//     the field index, it takes turns between both indexes (time_by_field.go, time_parts.go). If the timestamps are
//     scattered, it sorts many pages together, and keeps them for the next request (time_runs.go).
//   - A total is a [ParallelScan] (parallel.go). It finds its blocks first (parallel_index.go), and divides them among
//     workers (parallel_worker.go), which read columns instead of blocks where they can (parallel_columns.go).
//
// The package doesn't evaluate conditions or add up totals itself: package eval does that.
//
// Most tests are in package store, because they need retention, purges and snapshots. The exported constants are the
// thresholds that those tests have to cross.
package read
