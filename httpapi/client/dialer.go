package client

import (
	"context"
	"errors"
	"net"

	"github.com/oncelog/oncelog"
)

// WithDialer makes the client open its connections with dial, and ignore the environment's proxies. If
// dial returns an [oncelog.ErrClosed], calls and workers end with that error instead of retrying. It
// can't be combined with [WithHTTPClient].
func WithDialer(dial func(ctx context.Context, network, addr string) (net.Conn, error)) Option {
	return func(s *settings) { s.dial = dial }
}

var errDialerUnused = errors.New("client: WithHTTPClient would bypass the dialer, such as an embedded node's; " +
	"use WithTransport instead")

// isDialerClosed reports whether the client will never get a connection again. A node's own response
// that it's shutting down doesn't count, because the node may restart.
func isDialerClosed(err error) bool {
	lost, ok := errors.AsType[*transportError](err)
	return ok && !lost.sent && errors.Is(lost.cause, oncelog.ErrClosed)
}
