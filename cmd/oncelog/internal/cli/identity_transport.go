package cli

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net/http"
	"strings"
	"sync"
	"time"
)

// reloadInterval is how long a client uses credentials that the nodes accept, before it reads their files again.
const reloadInterval = time.Second

// transport sends the requests of a client.
type transport interface {
	http.RoundTripper
	CloseIdleConnections()
}

func unwrapped(t transport) transport { return t }

// renewingTransport sends each request with the current token, and trusts the current authority.
type renewingTransport struct {
	files *Reloader[*credentials]

	// mu guards the fields below.
	mu          sync.Mutex
	credentials *credentials
	// transport trusts the authority of the credentials.
	transport *http.Transport
	readAt    time.Time
}

// RoundTrip implements [http.RoundTripper].
func (t *renewingTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	used, next := t.current(reloadInterval)
	res, err := next.RoundTrip(withToken(r, used.token))
	isRejected := errors.As(err, new(*tls.CertificateVerificationError)) || err == nil && res.StatusCode == http.StatusUnauthorized
	if !isRejected || r.Body != nil && r.GetBody == nil {
		return res, err
	}
	// The files may have just changed, or the request has waited at a node since before they did.
	latest, next := t.current(0)
	if latest == used {
		return res, err
	}
	if err == nil {
		_ = res.Body.Close()
	}
	again := r.Clone(r.Context())
	if r.Body != nil {
		if again.Body, err = r.GetBody(); err != nil {
			return nil, err
		}
	}
	return next.RoundTrip(withToken(again, latest.token))
}

// current returns credentials that were read at most maxAge ago, and their transport.
func (t *renewingTransport) current(maxAge time.Duration) (*credentials, *http.Transport) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if time.Since(t.readAt) < maxAge {
		return t.credentials, t.transport
	}
	t.readAt = time.Now()
	latest := t.files.Current()
	if !bytes.Equal(latest.authority, t.credentials.authority) {
		t.trust(latest.authority)
	}
	t.credentials = latest
	return t.credentials, t.transport
}

// trust replaces the transport, whose settings must not change while requests use it. The caller must hold mu.
func (t *renewingTransport) trust(authority []byte) {
	t.transport.CloseIdleConnections()
	t.transport = t.transport.Clone()
	t.transport.TLSClientConfig.RootCAs = x509.NewCertPool()
	t.transport.TLSClientConfig.RootCAs.AppendCertsFromPEM(authority)
}

// CloseIdleConnections is what [http.Client.CloseIdleConnections] calls.
func (t *renewingTransport) CloseIdleConnections() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.transport.CloseIdleConnections()
}

// withToken returns a request with another token. It never adds one, because the client decides where a token is safe.
func withToken(r *http.Request, token string) *http.Request {
	const scheme = "Bearer "
	sent, hasToken := strings.CutPrefix(r.Header.Get("Authorization"), scheme)
	if !hasToken || sent == token {
		return r
	}
	r = r.Clone(r.Context())
	r.Header.Set("Authorization", scheme+token)
	return r
}
