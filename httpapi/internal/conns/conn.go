package conns

import (
	"bytes"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"sync/atomic"
)

// clientConn is the connection to a client. If the server has a certificate, the first byte shows
// whether the client uses TLS. Plain requests then get an error from the API that explains the
// problem.
//
// It isn't a [tls.Conn], whose Close waits up to 5 s for a client that doesn't read: such clients
// could keep others out. The Close of a clientConn ends the connection immediately. This loses
// nothing, because HTTP/1.1 marks the end of each response.
type clientConn struct {
	net.Conn
	config *tls.Config
	// stream carries the requests and responses. It is nil before the first byte, and a [tls.Conn]
	// if the client uses TLS.
	stream net.Conn
	// inRequest is set from the end of a request's header until the end of its response.
	inRequest atomic.Bool
}

// newClientConn returns a connection that accepts TLS, unless config is nil.
func newClientConn(conn net.Conn, config *tls.Config) *clientConn {
	if config == nil {
		return &clientConn{Conn: conn, stream: conn}
	}
	return &clientConn{Conn: conn, config: config}
}

// tlsHandshakeRecord is the first byte from every client that uses TLS. No HTTP request begins with
// it.
const tlsHandshakeRecord = 0x16

// Read implements [net.Conn].
func (c *clientConn) Read(p []byte) (int, error) {
	if c.stream == nil {
		first := make([]byte, 1)
		if n, err := c.Conn.Read(first); n == 0 {
			return 0, err
		}
		c.stream = &begunConn{c.Conn, io.MultiReader(bytes.NewReader(first), c.Conn)}
		if first[0] == tlsHandshakeRecord {
			c.stream = tls.Server(c.stream, c.config)
		}
	}
	n, err := c.stream.Read(p)
	// If time runs out in the middle of a header's line, net/http takes the half line for a whole
	// one and responds with 400, which tells the client never to retry. No response is better.
	if err != nil && !c.inRequest.Load() && errors.Is(err, os.ErrDeadlineExceeded) {
		_ = c.Close()
	}
	return n, err
}

// Write implements [net.Conn].
func (c *clientConn) Write(p []byte) (int, error) {
	if c.stream != nil {
		return c.stream.Write(p)
	}
	return c.Conn.Write(p)
}

// CloseWrite tells the client that no more data follows. An [http.Server] calls it before it closes
// a connection on which the client is still sending.
func (c *clientConn) CloseWrite() error {
	if encrypted, ok := c.stream.(*tls.Conn); ok {
		return encrypted.CloseWrite()
	}
	if tcp, ok := c.Conn.(*net.TCPConn); ok {
		return tcp.CloseWrite()
	}
	return nil
}

// SetLinger sets what happens to unsent data when the connection is closed.
func (c *clientConn) SetLinger(seconds int) error {
	if tcp, ok := c.Conn.(*net.TCPConn); ok {
		return tcp.SetLinger(seconds)
	}
	return errors.ErrUnsupported
}

// begunConn is a connection whose first byte was already read. all returns it again.
type begunConn struct {
	net.Conn
	all io.Reader
}

// Read implements [net.Conn].
func (c *begunConn) Read(p []byte) (int, error) { return c.all.Read(p) }

// IsEncrypted reports whether a request arrived over HTTPS, either here or at another server that
// runs the handler.
func IsEncrypted(r *http.Request) bool {
	if p := PeerOf(r); p != nil {
		c, ok := p.conn.(*clientConn)
		if !ok {
			return false
		}
		_, ok = c.stream.(*tls.Conn)
		return ok
	}
	return r.TLS != nil
}
