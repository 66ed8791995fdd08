// Package rpc carries calls between nodes. One connection carries many concurrent calls. Each call
// is one frame in each direction. docs/decisions.md explains why the protocol isn't HTTP/2.
//
// This package is part of the implementation. Programs should use package node, cluster or
// httpapi/client instead.
//
// Guarantees:
//   - A call gets at most one reply. Replies may arrive in any order.
//   - After an [ErrNotSent], no node ever executes the call.
//   - If a peer is silent for about 3 s despite a ping, its connection is closed.
//
// The package doesn't know which nodes are allowed to call, or what the methods do. Its user dials,
// accepts and authenticates the connections.
package rpc

// Method identifies the operation that a call requests.
type Method uint8

// Status is the result of a call: 0 means success, and other values stand for errors.
type Status uint8

// Reply is the reply to a call.
type Reply struct {
	Status Status
	Body   []byte
}
