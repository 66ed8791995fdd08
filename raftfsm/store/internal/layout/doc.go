// Package layout defines the bytes of the stored events, which the store writes and its readers decode:
//
//   - A [Record] is one event, and a [Block] has consecutive records of one batch. Retention can leave a [Run] in
//     place of blocks.
//   - The topic index has a [TopicEntry] for each topic in a block, and the time index has a [TimeEntry] for each
//     [Span] of a block's timestamps.
//   - A [Topic] has a topic's counters, and the [Chain] is the running hash of all blocks.
//
// All of this is a format on disk: every version must write the same bytes, and read those of the earlier versions.
// Package store lists all keys, including those that only the store itself reads. Decoding returns an
// [oncelog.ErrCorrupt] for bytes that no version writes.
package layout
