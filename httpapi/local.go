package httpapi

import (
	"context"
	"fmt"
	"net"
	"net/http"

	"github.com/oncelog/oncelog"
)

// DialLocal returns a connection to the server within this process, whatever the network and the
// address are. Its requests need no HTTPS, and have all rights unless they carry a token. Once the server
// has stopped, the error is an [oncelog.ErrClosed].
func (s *Server) DialLocal(_ context.Context, _, _ string) (net.Conn, error) {
	// Serve only returns when the server stops, and closes the listener then.
	s.serveLocal.Do(func() { go func() { _ = s.Serve(localListener{s.local}) }() })
	conn, err := s.local.Dial()
	if err != nil {
		return nil, fmt.Errorf("the node is %w", oncelog.ErrClosed)
	}
	return conn, nil
}

// localListener marks the connections of DialLocal.
type localListener struct{ net.Listener }

type localConn struct{ net.Conn }

// Accept implements [net.Listener].
func (l localListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return localConn{conn}, nil
}

// isLocal reports whether a request arrived through DialLocal. The connection decides that, because a
// sender could forge anything in the request itself.
func isLocal(r *http.Request) bool {
	p := peerOf(r)
	if p == nil {
		return false
	}
	_, ok := p.conn.(*clientConn).Conn.(localConn)
	return ok
}
