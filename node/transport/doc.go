// Package transport implements the Raft port: the port that nodes use among themselves.
//
// This package is part of the implementation. Programs should use package node, cluster or
// httpapi/client instead.
//
// A connection begins with a [Handshake], which contains the ids of both nodes, the cluster and the
// purpose of the connection. [Listener] checks it and passes the connection to the [Streams] for
// its [Kind]: one is for Raft, the other for the calls of package rpc. [Dialer] connects to a node by
// its id, so a node can change its address.
//
// Guarantees:
//   - Raft never gets a connection that was meant for another node or comes from another cluster.
//     Package rpc only gets one if the dialer omits its cluster ([Dialer.AsStranger]).
//   - Silent connections, or many connections from one node, don't block other nodes.
//   - Close ends all connections, including those that Raft leaves open.
//
// If the cluster has a secret, all of this happens inside TLS, and both sides prove that they know
// the secret. The handshake itself proves nothing. It detects mistakes, such as a copied data
// directory or an address that now belongs to another node. Without a secret, anyone who can reach
// the port can claim to be a member.
package transport
