package node

import (
	"context"
	"errors"
)

// Crash stops the node as kill -9 would, for tests. It breaks all connections, finishes no request,
// doesn't hand over leadership, leaves the journal behind, and drops what the store hasn't flushed. It then
// frees the node's ports and files, so that a new node can recover from the directory. Crash returns the same
// errors as [Node.Close], and does nothing after it.
func (n *Node) Crash() error { return n.stopOnce(n.crash) }

func (n *Node) crash() error {
	failure := n.failed()
	expired, cancel := context.WithCancel(context.Background())
	cancel()
	// Close the connections first, so that nobody hears from the parts as they stop. These errors only
	// say that requests were cut off.
	_ = n.api.Shutdown(expired)
	_ = n.calls.Shutdown(expired)
	_ = n.peerListener.Close()
	n.closed.Store(true)
	n.consumers.Stop()
	n.proposer.Abort()
	n.proposer.Close()
	n.group.Store.SkipFinalFlush()
	n.group.Log.SkipFinalDrain()
	return errors.Join(failure, n.stopParts(expired))
}
