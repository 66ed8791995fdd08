// Package conns manages the connections of an HTTP server: it limits their number, accepts TLS and plain HTTP on
// one port, notices clients that have left, and ends connections without errors when the node stops.
//
// It knows nothing about routes or events. Handlers only tell a [Peer] who is waiting for whom.
package conns
