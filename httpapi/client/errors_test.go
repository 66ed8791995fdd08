package client_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/client"
)

// docs/publish.md#retries has these rules.
func TestRetryable(t *testing.T) {
	t.Parallel()
	for code, want := range map[int]bool{
		400: false, 401: false, 403: false, 404: false, 405: false, 406: false, 408: true, 409: false, 410: false, 413: false,
		415: false, 421: false, 422: false, 429: true, 500: true, 501: true, 502: true, 503: true, 504: true, 507: true, 522: true,
	} {
		synctest.Test(t, func(t *testing.T) {
			n := newNode(t, status(code))
			c := newClient(t, []string{n.URL}, client.WithoutRetries())
			_, published := c.Publish(t.Context(), event("a"))
			_, read := c.Stats(t.Context(), oncelog.Stale)
			require.Equal(t, want, client.Retryable(published), "%d: %v", code, published)
			require.Equal(t, want, client.Retryable(read), "%d: %v", code, read)
			require.Equal(t, code == 401, errors.Is(published, oncelog.ErrUnauthorized))
			require.Equal(t, code == 403, errors.Is(published, oncelog.ErrForbidden))
			require.Equal(t, code == 413, errors.Is(published, oncelog.ErrTooLarge))
		})
	}
	synctest.Test(t, func(t *testing.T) {
		lost := newClient(t, []string{serve(t, drops)}, client.WithoutRetries())
		_, err := lost.Publish(t.Context(), event("a"))
		require.True(t, client.Retryable(err), "%v", err)
		_, err = lost.SeekConsumer(t.Context(), "x", 1)
		require.False(t, client.Retryable(err), "%v", err)
		require.True(t, client.Retryable(fmt.Errorf("order 7: %w", lost.Ready(t.Context()))))
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		_, err = lost.Publish(ctx, event("a"))
		require.False(t, client.Retryable(err), "%v", err)
		require.False(t, client.Retryable(nil))
		require.False(t, client.Retryable(oncelog.ErrInvalid))
		require.True(t, client.Retryable(oncelog.ErrQueueFull), "of a node within the program")
	})
}

func TestANodeThatIsStoppingIsUnavailable(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, fails(oncelog.ErrClosed))
		for _, options := range [][]client.Option{nil, {client.WithoutRetries()}} {
			c := newClient(t, []string{n.URL}, options...)
			_, err := c.MeterTotals(t.Context(), "tokens", oncelog.MeterQuery{}, oncelog.Linearizable)
			require.ErrorIs(t, err, oncelog.ErrUnavailable)
			require.ErrorIs(t, err, oncelog.ErrClosed)
			require.True(t, client.Retryable(err))

			_, err = c.SeekConsumer(t.Context(), "billing", 1)
			require.ErrorIs(t, err, oncelog.ErrOutcomeUnknown)
			require.False(t, client.Retryable(err), "the node may have done it")
		}
	})
}

func TestAnUnknownOutcomeDoesNotSayNotApplied(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, fails(oncelog.ErrOutcomeUnknown), fails(oncelog.ErrNotApplied))
		_, err := newClient(t, []string{n.URL}).Publish(t.Context(), event("a"))
		require.ErrorIs(t, err, oncelog.ErrOutcomeUnknown)
		require.ErrorContains(t, err, "the last attempt failed: no quorum")
		require.NotContains(t, err.Error(), "not applied")
	})
}

// Two nodes are busy, and the third has a different problem. The result doesn't depend on which
// node was tried last.
func TestRetryableIsNotAboutASingleNode(t *testing.T) {
	t.Parallel()
	for name, reason := range map[string]error{
		"no such host": &net.OpError{Op: "dial", Err: &net.DNSError{Err: "no such host", IsNotFound: true}},
		"not trusted":  &tls.CertificateVerificationError{Err: x509.UnknownAuthorityError{}},
		"plain HTTP":   nil,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				busy := fails(oncelog.ErrNotApplied)
				third := newNode(t, busy).URL
				network := client.WithTransport(func(transport *http.Transport) http.RoundTripper {
					transport.DialContext = func(ctx context.Context, network, addr string) (net.Conn, error) {
						if reason != nil && strings.HasPrefix("http://"+addr, third+":") {
							return nil, reason
						}
						return dial(ctx, network, addr)
					}
					return transport
				})
				nodes := []string{newNode(t, busy).URL, newNode(t, busy).URL, strings.Replace(third, "http:", "https:", 1)}
				for _, options := range [][]client.Option{{network, client.WithTimeout(time.Second)}, {network, client.WithoutRetries()}} {
					c := newClient(t, nodes, options...)
					for range 12 {
						_, err := c.Publish(t.Context(), event("a"))
						require.True(t, client.Retryable(err), "%v", err)
					}
				}
			})
		})
	}
}
