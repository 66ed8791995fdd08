// Package journal makes a small write to the Raft log durable with one sync. bbolt needs two, and
// rewrites several pages for each transaction.
//
// A [Journal] sits in front of the log's [Store]. It appends a small write as one record to a file of
// fixed size, which it overwrites in a circle, and keeps the entries in memory. Within about a second, they
// move to the store in one transaction. Large writes, the term and the vote go straight to the store.
// A write is large if it exceeds about 120 KiB, because a second sync then costs less than writing
// everything twice.
//
// Each file has a random number, its generation. The store has the generation of the file in use, or 0. The
// journal never empties a file, but drains it: the entries move to the store, the store forgets the
// generation, and the file is removed. [Journal.Run] then creates the next one. That happens whenever
// the log loses its last entry, because a replay would bring the dropped entries back, and an erasure
// must reach them. Until the next file is ready, commits take two syncs.
//
// Invariants:
//
//   - The log is the store's entries, followed by the pending ones. Readers see one log.
//   - A record is only overwritten once the store has its entries.
//   - While the store has a generation, the file of that generation exists, and the log's tail isn't
//     truncated. So a record's entries are either in the store or the next ones, and no old record returns.
//   - Neither the file nor a generation exists before Config.Announce has returned.
//
// README.md in package raftlog describes the effects of a crash at each step. format.go has the bytes.
package journal
