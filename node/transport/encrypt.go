package transport

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"os"

	"github.com/oncelog/oncelog/node/security"
)

// These errors mean that a connection isn't encrypted as this node expects.
var (
	errOtherSecret = errors.New("the other node has another cluster secret")
	errNoSecret    = errors.New("the other node has no cluster secret")
	errHasSecret   = errors.New("the other node has a cluster secret, and this one has none")
	// errNoTLS means that the other node doesn't use TLS or has another secret.
	errNoTLS = errors.New("no encrypted connection")
)

// tlsHandshakeRecord is the first byte of a TLS connection. A [Handshake] begins with a different
// byte.
const tlsHandshakeRecord = 0x16

// encryptAsServer encrypts a connection from another node, unless that node begins in plain text.
// The caller must have set a deadline.
func encryptAsServer(conn net.Conn, c *security.Credentials) (_ net.Conn, encrypted bool, err error) {
	var first [1]byte
	if _, err := io.ReadFull(conn, first[:]); err != nil {
		return conn, false, fmt.Errorf("%w: %w", errBadHandshake, err)
	}
	peeked := peekedConn{conn, io.MultiReader(bytes.NewReader(first[:]), conn)}
	// The caller decides whether plain text is allowed. If not, it can still tell the other node why.
	if first[0] != tlsHandshakeRecord {
		return peeked, false, nil
	}
	config, accepted := c.NodeTLS()
	conn, err = handshakeTLS(accepted, tls.Server(peeked, config))
	return conn, true, err
}

// handshakeTLS performs the TLS handshake, and closes the connection when accepted ends. If the
// handshake fails, it returns the socket and an error. The error is an errNoTLS if the other node
// may still use plain text.
func handshakeTLS(accepted context.Context, conn *tls.Conn) (net.Conn, error) {
	err := conn.Handshake() //nolint:noctx // The connection has a deadline.
	if err == nil {
		c := &encryptedConn{Conn: conn}
		// A connection must not outlive the secret that it was authenticated with.
		c.stop = context.AfterFunc(accepted, func() { _ = conn.NetConn().Close() })
		return c, nil
	}
	// A slow or interrupted handshake says nothing about the secret, and is no reason to try plain
	// text.
	if errors.Is(err, os.ErrDeadlineExceeded) || errors.Is(err, net.ErrClosed) {
		return conn.NetConn(), err
	}
	return conn.NetConn(), fmt.Errorf("%w: %w", errNoTLS, explainTLS(err))
}

// explainTLS adds an explanation to a TLS error between nodes.
func explainTLS(err error) error {
	var alert *net.OpError
	switch {
	// Either this node has rejected the other's certificate, or the other node has sent an alert.
	// crypto/tls reports an alert as an OpError with this Op.
	case errors.As(err, new(x509.UnknownAuthorityError)), errors.As(err, &alert) && alert.Op == "remote error":
		return fmt.Errorf("%w (%w)", errOtherSecret, err)
	case errors.As(err, new(tls.RecordHeaderError)): // the response was in plain text
		return fmt.Errorf("%w (%w)", errNoSecret, err)
	}
	return err
}

// encryptedConn closes its socket immediately. A tls.Conn would first send a closing message, and
// wait up to 5 s for a node that has stopped reading.
type encryptedConn struct {
	*tls.Conn
	// stop ends the wait for the secret's removal, which would keep the connection in memory.
	stop func() bool
}

// Close implements [net.Conn].
func (c *encryptedConn) Close() error {
	c.stop()
	return c.NetConn().Close()
}

// peekedConn is a connection whose first byte was read in advance. all reads it again.
type peekedConn struct {
	net.Conn
	all io.Reader
}

// Read implements [net.Conn].
func (c peekedConn) Read(p []byte) (int, error) { return c.all.Read(p) }
