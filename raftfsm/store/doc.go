// Package store is the database of one node. It keeps the events, the index that finds duplicates,
// the counters and the state machine's metadata in Pebble. An event's id is its position in the
// log. A [RaftPosition] is a position in the Raft log.
//
// This package is part of the implementation. Programs should use package node, cluster or
// httpapi/client instead.
//
// [Store.Write] takes batches of records in log order, drops the duplicates and writes the rest in
// one Pebble batch, together with the log position of the batches.
//
// Queries and scans are the work of the internal packages read and fieldindex, which can't write to the database.
// Package reclaim takes removed and erased events out of the files, and can't reach a transaction.
//
// The package guarantees:
//   - The disk contains the complete state after some log position. Pebble runs without a write-ahead log
//     and flushes its memtables in order. The Raft log replays whatever wasn't flushed.
//   - Event ids are 1, 2, 3 and so on without gaps. A key (topic, event_id) is stored under one id and
//     keeps it, even after the event was removed or erased, unless a rule lets the key expire (see package era).
//   - A reader gets every event that is neither removed nor erased, or an error.
//   - The same batches in the same order lead to the same keys, values and digest, however they are divided
//     into transactions. What the package stores doesn't depend on a clock, random numbers, environment
//     variables or the order of maps.
//   - After a failure in the background, the store doesn't write anything or report any position as
//     durable.
//
// The callers are responsible for the order of the batches, the log, the validation of events and
// the time. The package doesn't know about Raft.
//
// README.md in this directory describes the assumptions, and what a crash leaves behind at each
// step.
//
// # Keys
//
// All integers are big endian. The first byte of a key is its kind.
//
//	key                                         value
//	a  as in r, expires, starts                 an archived allowance of a balance, see package meter
//	b  first id u64                             block: the new events of one batch, or a part of them;
//	                                            or a run of blocks without events, see layout.RunLen
//	d  topic id u32, SHA-256(event_id)[:16]     id u64, SHA-256(payload)[:8]; or the mark of a refusal
//	e  id u64                                   an erased event: topic id u32
//	h  deadline u64, SHA-256(topic)[:8],        an open hold: its holder and shares, see package meter
//	   SHA-256(event_id)[:16]
//	l  as in r                                  the sum of what is held in a row, as text
//	o  class u8, least timestamp u64,           greatest timestamp u64: a span of time in
//	   first id of a block u64                  which the block has events
//	p  log index u64, id u64                    nothing: an event that is still to be purged, or
//	                                            with a prefix after the id, rows of a meter
//	q  as in r, expires, starts                 an archived span of a balance, see package meter
//	r  meter u32, 16 bytes per text of the      a meter's row: its balance or its further functions,
//	   group, window u64                        count, total and texts, see package meter
//	s  as in r, inverted month u32              a closed month of a balance, see package meter
//	t  topic id u32, first id of a block u64    the topic's part of the block: events u32, bytes u32,
//	                                            least and greatest timestamp u64
//	ma first id of a block u64                  anchor: the digest chain before the block
//	mb                                          the id below which all emptied blocks are in runs: u64
//	mc meter u32                                a meter's counts
//	md meter u32                                a meter's definition
//	me                                          the last log entry that repeated an erased event: index u64
//	mg topic id u32                             the topic's eras, see package era
//	mh name                                     metadata that version 0.1.0 skips, see [Hidden]
//	mk name                                     metadata that version 0.2.0 skips, too, see [Skipped]
//	ml                                          the bytes that were removed when the indexes were last cleaned: u64
//	mn meter u32                                a meter's thresholds, see package notice
//	mo topic id u32                             by when the topic's removed events had happened, see removed_times.go
//	mp                                          how many removed events are swept: u64, see package reclaim
//	mp topic id u32                             the topic's last swept event: id u64
//	mr                                          the range in which blocks were rewritten, until the old ones
//	                                            are freed: first id u64, end u64
//	ms                                          applied state: position, counters, digest chain
//	mt topic id u32                             the topic's counters and name
//	mu meter u32                                when the events happened that a meter lacks, see meters_unseen.go
//	mv meter u32                                a meter's later revisions and its protection, see package meter
//	mw topic id u32                             when the topic's removed events happened, see removed_times.go
//	mx name                                     metadata of the state machine
//	my                                          the log's own time at which the next daily round is due: ms u64
//	mz                                          which refused events the erasures cover, see refusals.go
//
// Topic ids start at 0, in the order in which the topics first occurred. A block contains at most
// about 64 KiB of records, all from one batch. After a topic's first era, its dedup keys have the number of their
// era in place of the topic id.
package store
