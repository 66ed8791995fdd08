package httpapi

import (
	"context"
	"fmt"
	"net"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/internal/conns"
)

// DialLocal returns a connection to the server within this process, whatever the network and the
// address are. Its requests need no HTTPS, and have all rights unless they carry a token. Once the server
// has stopped, the error is an [oncelog.ErrClosed].
func (s *Server) DialLocal(_ context.Context, _, _ string) (net.Conn, error) {
	// Serve only returns when the server stops, and closes the listener then.
	s.serveLocal.Do(func() { go func() { _ = s.Serve(conns.LocalListener{Listener: s.local}) }() })
	conn, err := s.local.Dial()
	if err != nil {
		return nil, fmt.Errorf("the node is %w", oncelog.ErrClosed)
	}
	return conn, nil
}
