package node

import "github.com/oncelog/oncelog"

// closedError is the error of a call on a closed node. It also matches the call's outcome, but leaves
// out that error's text, which would blame a missing quorum.
type closedError struct{ outcome error }

func (closedError) Error() string     { return "the node is closed" }
func (e closedError) Unwrap() []error { return []error{oncelog.ErrClosed, e.outcome} }

// checkOpen returns an error with the given outcome if the node is closed. A call would otherwise wait
// for a leader until its timeout.
func (n *Node) checkOpen(outcome error) error {
	if n.closed.Load() {
		return closedError{outcome}
	}
	return nil
}

// checkServing is like checkOpen, but also returns an error if another log has replaced this node's.
func (n *Node) checkServing(outcome error) error {
	if err := n.checkOpen(outcome); err != nil {
		return err
	}
	return n.guard.Err(outcome)
}
