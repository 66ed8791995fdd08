// Package oncelog defines the types of an event log that stores every event exactly once: events
// and their keys, receipts, queries, statistics, limits and errors.
//
// The log itself is in other packages: package node runs a node, package httpapi serves its API,
// and packages raftfsm and raftfsm/store store the events.
//
// Every event that passes [Event.Validate] has these properties:
//   - Its [Key] is case-sensitive, and isn't normalized.
//   - Its timestamp fits into 64-bit nanoseconds since 1970, so it's stored exactly.
//
// The log also stores each payload as one JSON object without white space between its tokens.
// Validate doesn't check that.
package oncelog
