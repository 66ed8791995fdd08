// Package gossip lets nodes find each other. A node contacts the configured addresses, learns about
// the other nodes from them, detects failures, and keeps a directory that maps node ids to
// addresses. The package uses hashicorp/memberlist (SWIM with Lifeguard) and adds oncelog's
// metadata and rules.
//
// This package is part of the implementation. Programs should use package node, cluster or
// httpapi/client instead.
//
// Gossip only informs; Raft decides. The directory may be outdated or wrong for a while. Nothing in
// this package votes, elects a leader, or changes Raft's configuration.
//
// Invariants:
//   - A node's id is its identity. Its name, addresses and ports may change.
//   - A node that is known to belong to another cluster is never listed.
//   - The directory is limited: of the members that failed or left, it keeps the last 64.
//   - memberlist's callbacks never call memberlist. Don't call memberlist while holding a
//     lock that a callback takes.
//
// Config.Keys encrypt the messages. Without keys, anyone who reaches the port can change the
// directory, so the default address is on loopback.
package gossip
