// Package raftlog keeps Raft's log, term and vote on disk, in a file of hashicorp/raft-boltdb, with a journal
// in front of it.
//
// This package is part of the implementation. Programs should use package node, cluster or
// httpapi/client instead.
//
//   - [Log] is the log. It checks each entry that it reads. It stops the node after an error, if
//     data is corrupted, and when the disk hangs.
//   - [Async] sits between Raft and a Log. It lets a leader write entries to disk while it sends them.
//   - [Log.RunJournal] lets small writes take one sync instead of two.
//   - [Truncation] decides by size when to truncate the log.
//   - [Log.Purge] removes what is left of old entries from the files, after events were erased.
//
// Guarantees:
//
//   - When a method of Log returns, the data it stored is on disk. Each entry is stored completely
//     or not at all.
//   - An entry is returned exactly as it was stored, or not at all.
//   - A node starts only with its own log, and only if no entry is missing between the log and the
//     node's store.
//   - If the log ends before what the node is known to have stored, [Open] reports that
//     (Options.Lost).
//
// Other parts handle the content of entries (package raftfsm), committing them (Raft), holding back
// the followers' responses that must wait for Async (the transport in package consensus), and
// stopping the node (Options.Fail).
//
// README.md describes the effects of a crash at each step.
package raftlog
