package conns

import (
	"net"
	"net/http"
)

// LocalListener marks its connections as coming from this process.
type LocalListener struct{ net.Listener }

type localConn struct{ net.Conn }

// Accept implements [net.Listener].
func (l LocalListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return localConn{conn}, nil
}

// IsLocal reports whether a request arrived through a [LocalListener]. The connection decides that, because a
// sender could forge anything in the request itself.
func IsLocal(r *http.Request) bool {
	p := PeerOf(r)
	if p == nil {
		return false
	}
	_, ok := p.conn.(*clientConn).Conn.(localConn)
	return ok
}
