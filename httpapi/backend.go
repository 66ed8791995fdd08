package httpapi

import (
	"context"
	"fmt"
	"net/http"

	"github.com/oncelog/oncelog"
)

// backend is everything that the API needs from a node's log. The compiler checks that a node has it all,
// so renaming a method can't turn a feature off.
type backend interface {
	Log
	Scanner
	Schemas
	Eraser
	Meters
	Holds
	abilities
	nodeCalls
}

// nodeCalls has the calls that only a node offers. Add each new call here. Other programs implement the exported
// interfaces, so those can't grow.
type nodeCalls interface {
	// RefundAs makes a valid refund. If mayRead returns an error for an affected meter, it fails with that error.
	RefundAs(ctx context.Context, r oncelog.Refund, mayRead func(*oncelog.Meter) error) (oncelog.RefundReceipt, error)
	// Epoch returns a text that changes with the log's id, and with each erasure that this node has applied.
	Epoch() string
	// Continued returns the context for publishing more events of a request whose first events are stored. An overload
	// doesn't turn them away, because their sender would have to start over.
	Continued(ctx context.Context) context.Context
	// AsOneRead returns the context for a read that searches in several calls of Events, one at a time. The node then
	// knows that the read is large, even if each call is small.
	AsOneRead(ctx context.Context) context.Context
}

// continued is like [nodeCalls.Continued]. For another program's backend, it returns ctx.
func (s *Server) continued(ctx context.Context) context.Context {
	if s.node == nil {
		return ctx
	}
	return s.node.Continued(ctx)
}

// asOneRead is like [nodeCalls.AsOneRead]. For another program's backend, it returns ctx.
func (s *Server) asOneRead(ctx context.Context) context.Context {
	if s.node == nil {
		return ctx
	}
	return s.node.AsOneRead(ctx)
}

// onNode returns h, which may use s.node. For another program's backend, it returns a handler that responds with 404.
func (s *Server) onNode(h handler) handler {
	if s.node != nil {
		return h
	}
	return func(_ http.ResponseWriter, r *http.Request) error {
		return fmt.Errorf("%w: only a node serves %.100q", oncelog.ErrNotFound, r.URL.Path)
	}
}
