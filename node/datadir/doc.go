// Package datadir opens a node's data directory and keeps the node's identity in it.
//
// This package is part of the implementation. Programs should use package node, cluster or
// httpapi/client instead.
//
// The identity contains the node's id, its cluster, the lineage of its log, and whether the node has
// left that cluster. A node reads it before anything else, and writes each change to disk before
// acting on it.
//
// Guarantees:
//   - Only one process at a time uses the directory.
//   - A directory that belongs to another node, a later version or something else is rejected and
//     left unchanged.
//   - An identity with a wrong checksum is rejected.
//   - When [Dir.Update] returns, the change is on disk. After a crash, the file has either its old or
//     its new content.
//   - A node never changes its cluster, except when it recovers a cluster that has lost its majority.
//
// Other packages manage the rest of the directory: raftlog the Raft log, and raftfsm the store.
package datadir
