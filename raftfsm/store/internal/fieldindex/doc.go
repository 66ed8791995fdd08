// Package fieldindex keeps the files with which a query finds events by a field's value, and a total reads columns
// instead of events.
//
// The files are derived from the blocks, so they are neither replicated nor synced, and no result depends on them.
// An [Indexer] builds them in the background, and package read scans whatever they don't cover. Each [File] covers a
// range of ids, and has a hash table of values (file.go), followed by the columns (package column). The newest
// events have such a table in memory (tail.go). A query that needs scattered pieces of a file maps it (scattered.go).
//
// The package sees the store through a [view.Store], and only writes to its own directory. But its files reveal what
// events contained, so the store must call [Index.Purge] before an erasure is complete.
package fieldindex
