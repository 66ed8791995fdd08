//go:build !linux

package conns

import "net"

// refuse does nothing, because only Linux can refuse new connections without resetting the queue.
func refuse(net.Listener) {}

// queued is false, because nothing can be done for the connections in the queue.
func queued(net.Listener) bool { return false }
