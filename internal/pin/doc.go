// Package pin ties positions and totals to one log. It knows neither HTTP, Raft nor the store.
//
// A position refers to an event of one log. When a log is restored from a backup, or continues
// without a majority of its nodes, its last events may be missing, and other events get their
// positions. A reader that kept its position would then skip events. To prevent that, a reader names
// the log that its position belongs to, and [Lineage.Check] compares the two.
//
// [Scan] makes a total repeatable. It fixes the last position and the log, and returns a permalink
// that yields the same total on any node and at any later time, or else fails.
package pin
