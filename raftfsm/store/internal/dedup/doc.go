// Package dedup finds out which events are already stored, by their keys. The store decides what follows from that.
//
// A key never changes, and the store never asks for a key that it has deleted. So a [Finder] reads Pebble's tables
// itself, and keeps each table's Bloom filter and index in memory. Pebble would load the filters through its cache, and
// once they no longer fit, each new event would read over 100 KB.
//
// A finder looks for the sorted keys of a commit in these steps:
//
//  1. A filter of young keys lets most lookups skip the next step, and the many small tables of recent flushes
//     (young.go).
//  2. A hash table has the newest keys, which include all that aren't on disk yet (recent.go).
//  3. The tables' filters rule out nearly all new keys. A table is loaded when a lookup first needs it (tables.go).
//  4. A cache knows the neighbors of old events that are published again in their original order (locality.go).
//  5. Each remaining key costs one block of 4 KiB, and these reads overlap (read.go). After any error, the finder
//     asks Pebble, which has the value or reports the problem (fallback.go).
//
// Memory only buys speed. Without its filter, a table costs each key in its range one block. If even its small index
// (index.go) doesn't fit, reading that index comes first.
package dedup
