package client

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/oncelog/oncelog/httpapi/wire"
)

// Client sends requests to the nodes of a cluster. It is safe for concurrent use.
type Client struct {
	settings
	rotation rotation
	// awaitsConnections is set if the transport limits the number of connections. A request can
	// then wait for a connection even if the node is healthy.
	awaitsConnections bool
	// The joiners are nil with WithoutJoining and WithoutRetries. checkJoiner gets settlements and events with limits.
	joiner, checkJoiner, holdJoiner *joiner
	holds                           *openHolds
	// expired is the reason why a call has ended after the timeout.
	expired error
	// These pools contain *wire.Decoder, *lines, and *bytes.Buffer for responses, in this order.
	decoders, lines, answers sync.Pool

	resent       atomic.Int64
	resentEvents atomic.Int64
	refused      atomic.Int64
}

// Option changes how a client works.
type Option func(*settings)

// settings has what the options set.
type settings struct {
	http  *http.Client
	adapt func(*http.Transport) http.RoundTripper
	dial  func(ctx context.Context, network, addr string) (net.Conn, error)
	retry bool
	// awaits is false with WithoutAwaitingNodes.
	awaits        bool
	joins         bool
	prefersLeader bool
	concurrency   int
	patience      time.Duration
	// timeout is only used if hasTimeout is set.
	timeout    time.Duration
	hasTimeout bool
	// recovers is set by WithRecovery.
	recovers bool
	// logger can be nil.
	logger    *slog.Logger
	token     string
	authority []byte
}

// WithHTTPClient makes the client send its requests through h. [WithTransport], [WithAuthority] and
// [WithConcurrency] have no effect then. Leave h.Timeout at 0, because it also ends long streams of
// events.
func WithHTTPClient(h *http.Client) Option { return func(s *settings) { s.http = h } }

// WithTransport changes how the client connects, or wraps the transport that sends its requests.
// [New] calls adapt with the client's own transport, which trusts the authority of [WithAuthority].
// adapt can change the transport, and returns it or a [http.RoundTripper] that uses it:
//
//	client.WithTransport(func(t *http.Transport) http.RoundTripper {
//		t.Proxy = nil
//		return otelhttp.NewTransport(t)
//	})
func WithTransport(adapt func(*http.Transport) http.RoundTripper) Option {
	return func(s *settings) { s.adapt = adapt }
}

// WithoutRetries makes each call send one request and return its error.
func WithoutRetries() Option { return func(s *settings) { s.retry = false } }

// WithoutAwaitingNodes makes a call fail with a [NotListeningError] as soon as every node has
// refused the connection. Without it, the call waits for a node to start.
func WithoutAwaitingNodes() Option { return func(s *settings) { s.awaits = false } }

// WithoutJoining makes [Client.Publish] and [Client.Hold] send a request for each call.
func WithoutJoining() Option { return func(s *settings) { s.joins = false } }

// WithoutPreferringLeader makes the client publish to all nodes in turn. Without it, the client sends
// requests of up to 256 KiB to the leader, so that no other node has to forward them.
func WithoutPreferringLeader() Option { return func(s *settings) { s.prefersLeader = false } }

// WithConcurrency sets how many idle connections the client keeps to each node. Set it to the
// number of concurrent requests. The default is 64.
func WithConcurrency(n int) Option { return func(s *settings) { s.concurrency = max(n, 1) } }

// WithTimeout limits each call, with all its retries. For [Client.Events], it limits the wait for
// the next event. [Client.Follow], [Client.Watch] and workers wait for new events as long as their
// context lasts. For [Client.Aggregate], [Client.Backup], [Client.MeterTotals] without Where,
// queries with Where or Search, and queries with Since or Until that sort by id, it limits the wait for a sign
// of life from the node.
//
// The deadline of a context can end a call earlier. Without this option, only that deadline
// applies, or a minute if the context has none.
func WithTimeout(d time.Duration) Option {
	return func(s *settings) { s.timeout, s.hasTimeout = d, true }
}

// WithLogger makes the client log what it does on its own: when a node stops responding (warning)
// and responds again (info), and each retry (debug). Workers and views log there what would
// otherwise go to [slog.Default].
func WithLogger(l *slog.Logger) Option { return func(s *settings) { s.logger = l } }

// WithRecovery makes [Consumer.Run] and [Consumer.RunDead] survive a panic in a handler. They log it with its stack,
// and treat it as a failed attempt. The clients of a node that node.Serve has started already have this option.
func WithRecovery() Option { return func(s *settings) { s.recovers = true } }

// WithPatience sets how long a node may be silent, neither receiving nor sending data, before the
// client tries the next node. The default is 12 s, or half of the time that the call has left if
// that is shorter. So you rarely need it: to limit a call, use [WithTimeout] or a context.
//
// The client leaves a silent node sooner if that node isn't ready and another one is.
func WithPatience(d time.Duration) Option { return func(s *settings) { s.patience = d } }

// WithToken makes the client send a token with each request, but only over HTTPS or to this
// machine. If a node requires a token that the client didn't send for this reason, the error
// explains that.
func WithToken(token string) Option { return func(s *settings) { s.token = token } }

// WithAuthority makes the client trust nodes whose certificates are signed by authority, which is
// the PEM text that "oncelog secret ca" prints. The client can then reach a node by any name or
// address. Without this option, the client trusts the same authorities as the system.
func WithAuthority(authority []byte) Option { return func(s *settings) { s.authority = authority } }

// New returns a client for the nodes of one cluster. A target is the base URL of a node, such as
// "http://127.0.0.1:8080". You can leave out the scheme, which is https with [WithAuthority], and
// http otherwise. If a proxy serves the nodes under a path, end it with a slash:
// "https://example.com/log/". The client sends a user and password in a URL with each request, as
// net/http does.
//
// New doesn't connect yet.
func New(targets []string, options ...Option) (*Client, error) {
	s := settings{
		adapt: func(t *http.Transport) http.RoundTripper { return t },
		retry: true, awaits: true, joins: true, prefersLeader: true, concurrency: 64, patience: defaultPatience,
	}
	for _, o := range options {
		o(&s)
	}
	if s.patience <= 0 {
		return nil, fmt.Errorf("client: a patience of %s; it must be more than 0", s.patience)
	}
	if s.hasTimeout && s.timeout <= 0 {
		return nil, fmt.Errorf("client: a timeout of %s; it must be more than 0", s.timeout)
	}
	if s.dial != nil && s.http != nil {
		return nil, errDialerUnused
	}
	scheme := "http"
	var transport *http.Transport
	if s.http == nil {
		transport = newTransport(s.concurrency)
		if s.dial != nil {
			transport.DialContext = s.dial
			transport.Proxy = nil
		}
		if s.authority != nil {
			config, err := trust(s.authority)
			if err != nil {
				return nil, err
			}
			transport.TLSClientConfig = config
			scheme = "https"
		}
		s.http = &http.Client{Transport: s.adapt(transport), CheckRedirect: rejectRedirects}
	} else {
		transport, _ = s.http.Transport.(*http.Transport)
	}
	c := &Client{settings: s, awaitsConnections: transport != nil && transport.MaxConnsPerHost > 0}
	if s.hasTimeout {
		c.patience = min(s.patience, s.timeout)
		c.expired = fmt.Errorf("no answer for %s", s.timeout)
	}
	c.decoders.New = func() any { return new(wire.Decoder) }
	c.answers.New = func() any { return new(bytes.Buffer) }
	c.lines.New = func() any { return new(lines) }
	c.holds = new(openHolds)
	if s.joins && s.retry {
		c.joiner = &joiner{client: c, send: c.sendEvents, memory: semaphore.NewWeighted(maxPublishBytes)}
		memory := semaphore.NewWeighted(maxPublishBytes)
		c.checkJoiner = &joiner{client: c, send: c.sendEvents, memory: memory, isUrgent: true}
		c.holdJoiner = &joiner{client: c, send: c.sendHolds, memory: memory, isUrgent: true}
	}
	if len(targets) == 0 {
		return nil, errors.New("client: no targets")
	}
	for _, t := range targets {
		u, user, err := baseURL(t, scheme)
		if err != nil {
			return nil, err
		}
		if user != nil && s.token != "" {
			return nil, fmt.Errorf("client: the target %s has a user, and the client a token: "+
				"a request can only have one of them", u)
		}
		authorization := authorizationFor(u, user, s.token)
		c.rotation.nodes = append(c.rotation.nodes, &target{
			base: u.String(), authorization: authorization, withheld: s.token != "" && authorization == nil,
			proxy: environmentProxy(u, transport),
		})
	}
	return c, nil
}

// baseURL returns the base URL of a target without the user that it may have. Errors don't contain
// the password.
func baseURL(target, scheme string) (base *url.URL, user *url.Userinfo, err error) {
	if !strings.Contains(target, "://") {
		target = scheme + "://" + target
	}
	u, err := url.Parse(target)
	hasUser := strings.Contains(target, "@")
	target = target[strings.LastIndex(target, "@")+1:]
	switch {
	case err != nil && hasUser:
		// The text of err may contain a part of the password.
		return nil, nil, fmt.Errorf("client: the target %q has a wrong port, or a password with special characters: "+
			"write / as %%2F, for example", target)
	case err != nil:
		return nil, nil, fmt.Errorf("client: the target %q: %w", target, errors.Unwrap(err))
	}
	if u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || u.Path != "" && !strings.HasSuffix(u.Path, "/") {
		return nil, nil, fmt.Errorf("client: the target %q is not a base URL such as http://127.0.0.1:8080; "+
			"if the nodes are served under a path, end it with a slash", target)
	}
	return &url.URL{Scheme: u.Scheme, Host: u.Host, Path: strings.TrimRight(u.Path, "/")}, u.User, nil
}

// newTransport returns the transport that is used unless [WithHTTPClient] sets another. It keeps up
// to concurrency idle connections to each node.
func newTransport(concurrency int) *http.Transport {
	dialer := net.Dialer{Timeout: 5 * time.Second, KeepAlive: 15 * time.Second}
	return &http.Transport{
		Proxy:               http.ProxyFromEnvironment,
		DialContext:         dialer.DialContext,
		TLSHandshakeTimeout: 5 * time.Second,
		MaxIdleConnsPerHost: concurrency,
		// A node keeps idle connections longer than this.
		IdleConnTimeout: time.Minute,
		// Between nearby machines, compression takes more time than it saves.
		DisableCompression: true,
	}
}

// rejectRedirects makes the client return an error for a redirect. Nodes never redirect. If the
// HTTP client followed a redirect, it would resend events, and the client couldn't count that as a
// retry.
func rejectRedirects(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }

// apiName is in the certificate of every node, whatever the node's address is.
const apiName = "api.oncelog.internal"

func trust(authority []byte) (*tls.Config, error) {
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(authority) {
		return nil, errors.New("client: the authority has no certificate in PEM")
	}
	return &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: pool, ServerName: apiName}, nil
}

// authorizationFor returns the Authorization header for a node, or nil if someone could read the
// token in transit.
func authorizationFor(base *url.URL, user *url.Userinfo, token string) []string {
	switch {
	case user != nil:
		password, _ := user.Password()
		return []string{"Basic " + base64.StdEncoding.EncodeToString([]byte(user.Username()+":"+password))}
	case token == "" || base.Scheme != "https" && !isLoopback(base.Hostname()):
		return nil
	}
	return []string{"Bearer " + token}
}

func isLoopback(host string) bool {
	ip, err := netip.ParseAddr(host)
	return host == "localhost" || err == nil && ip.Unmap().IsLoopback()
}

// environmentProxy describes the proxy that the environment sets for a node, or returns "" if the
// transport doesn't use it.
func environmentProxy(base *url.URL, transport *http.Transport) string {
	if transport == nil || transport.Proxy == nil {
		return ""
	}
	r := &http.Request{URL: base}
	proxy, err := transport.Proxy(r)
	environment, _ := http.ProxyFromEnvironment(r)
	if err != nil || proxy == nil || environment == nil || proxy.String() != environment.String() {
		return ""
	}
	variable := strings.ToUpper(base.Scheme) + "_PROXY"
	if os.Getenv(variable) == "" {
		variable = strings.ToLower(variable)
	}
	return fmt.Sprintf("%s, which %s names; to reach the node without it, add %s to NO_PROXY",
		proxy.Redacted(), variable, base.Hostname())
}

// Close closes the idle connections. Calls in progress continue.
func (c *Client) Close() {
	c.cancelChecks()
	c.http.CloseIdleConnections()
}

// Resent returns how many retries there were so far.
func (c *Client) Resent() int64 { return c.resent.Load() }

// ResentEvents returns how many events the retries contained. An event counts once for each retry.
func (c *Client) ResentEvents() int64 { return c.resentEvents.Load() }

// Refused returns how many requests were rejected so far because a node's queue was full.
func (c *Client) Refused() int64 { return c.refused.Load() }
