// Package postgres writes events into PostgreSQL, each exactly once. Package outbox shares its
// connections, names of tables and errors.
//
// Invariants:
//   - An event's effect and the row that records the effect commit in one transaction.
//   - An event counts as written only after a commit that waited for the synchronous replicas.
//   - Nothing outlives a transaction: no setting, and no named statement. Behind a pooler, the next
//     transaction may run in another client's session, or on another server.
//   - Topics, ids and payloads are parameters, never a part of a statement.
//   - Errors contain no password.
//
// The package doesn't choose between two servers that both accept writes. Whoever promotes a
// replica must stop the old primary first.
package postgres
