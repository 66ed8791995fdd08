// Package outbox reads and changes the tables of "oncelog relay" in the user's PostgreSQL database.
// schema.sql and functions.sql describe them. The package knows nothing about the cluster.
//
// Invariants:
//   - Each committed row is either waiting or sent, until it expires.
//   - All positions of sent rows belong to the log that the state names, and none is greater than the
//     state's position. So each change locks the state, and does nothing if it names another log.
//   - A change is sent together with its COMMIT, so a frozen relay holds no lock on a row.
//   - Any commit may be lost. The tables then return to an earlier state, and the relay sends duplicates.
//   - Nothing outlives a transaction: no setting, lock or named statement.
//   - Values are parameters, and names are quoted.
package outbox
