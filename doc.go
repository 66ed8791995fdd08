// Package oncelog defines the types of an event log that stores every event exactly once: events
// and their keys, receipts, queries, statistics, limits and errors.
//
// Programs use these types with one of three packages, which docs/go.md explains:
//   - [github.com/oncelog/oncelog/httpapi/client] publishes to a cluster, and reads from it.
//   - [github.com/oncelog/oncelog/cluster/clustertest] starts a cluster in a test, and breaks it.
//   - [github.com/oncelog/oncelog/node] runs a node inside your program.
//
// Every event that passes [Event.Validate] has these properties:
//   - Its [Key] is case-sensitive, and isn't normalized.
//   - Its timestamp fits into 64-bit nanoseconds since 1970, so it's stored exactly.
//
// The log also stores each payload as one JSON object without white space between its tokens.
// Validate doesn't check that.
package oncelog
