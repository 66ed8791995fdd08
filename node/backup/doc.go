// Package backup creates and verifies backups of a running node, and creates the first node of a
// new cluster from a backup.
//
// This package is part of the implementation. Programs should use package node, cluster or
// httpapi/client instead.
//
// A backup is one file. It consists of a header that describes the backup and the stream of a store
// checkpoint.
//
// Guarantees:
//   - A backup contains the whole state at one position of the log, with the digest that each node
//     of the cluster has reported for that position.
//   - [Open] returns only verified backups: it checks every checksum, every event and index, and
//     the digest. It rejects a file that is truncated or has a single bit changed.
//   - A file gets its final name only after it is complete, verified and on disk ([Save]).
//   - A [Rotation] removes only backups that it has created, and only after it has saved a new one.
//   - A directory becomes a node only after all of its data is on disk ([Restore]).
package backup
