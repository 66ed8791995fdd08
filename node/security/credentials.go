package security

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unicode"

	"github.com/oncelog/oncelog/internal/textfile"
)

// Config configures the protection of a node. Without a secret, the node is unprotected, and should
// only listen on loopback or on a network that nobody else can reach.
type Config struct {
	// SecretFile contains the cluster's secret. The node reads it again every 5 s.
	SecretFile string
	// Secrets is used if SecretFile is empty.
	Secrets Secrets
	// Insecure lets the node listen beyond loopback without a secret. With a secret, the node also
	// accepts nodes and clients without one, so that a running cluster can introduce a secret.
	Insecure bool
	// APICertFile and APIKeyFile contain a certificate for the HTTP API, in PEM format, which
	// replaces the one that the node generates. The node reads them again when they change.
	APICertFile, APIKeyFile string
	// PlainAPI leaves TLS to a reverse proxy in front of the HTTP API. Clients still need tokens.
	PlainAPI bool
}

// HasSecret reports whether a secret is configured. The secret may be invalid.
func (c Config) HasSecret() bool { return c.SecretFile != "" || len(c.Secrets) > 0 }

// Credentials contains what a running node derives from the cluster's secrets. It follows changes
// of the files in a [Config]. A nil *Credentials is valid, and belongs to a node without a secret.
type Credentials struct {
	config  Config
	logger  *slog.Logger
	current atomic.Pointer[keys]
	api     apiCertificates

	// reported is the last error of Reread, which logs each error only once.
	reported string
}

// keys contains everything derived from one version of the secrets.
type keys struct {
	secrets Secrets
	nodes   *tls.Config
	// roots contains the SHA-256 of each root token, so that the time of a comparison doesn't
	// reveal how much of a token is correct.
	roots map[[sha256.Size]byte]bool
	// accepted ends when one of the secrets is no longer accepted.
	accepted context.Context
	drop     context.CancelFunc
}

// Open reads the files of c. It returns nil if there is no secret.
func Open(c Config, logger *slog.Logger) (*Credentials, error) {
	if !c.HasSecret() {
		return nil, nil //nolint:nilnil // A nil *Credentials is valid.
	}
	secrets, err := c.read()
	if err != nil {
		return nil, err
	}
	if warning := CheckMode(c.SecretFile); warning != "" {
		logger.Warn("other users can read the cluster's secret", "advice", warning)
	}
	creds := &Credentials{config: c, logger: logger}
	creds.use(secrets)
	return creds, creds.api.load(c)
}

// read returns the configured secrets.
func (c Config) read() (Secrets, error) {
	if c.SecretFile == "" {
		return c.Secrets, nil
	}
	return Read(c.SecretFile)
}

// use replaces the accepted secrets.
func (c *Credentials) use(secrets Secrets) {
	next := &keys{secrets: secrets, nodes: secrets.nodeTLS(), roots: make(map[[sha256.Size]byte]bool)}
	for _, s := range secrets {
		next.roots[sha256.Sum256([]byte(s.RootToken()))] = true
	}
	before := c.current.Load()
	if before != nil && secrets.contains(before.secrets) {
		next.accepted, next.drop = before.accepted, before.drop
		c.current.Store(next)
		return
	}
	next.accepted, next.drop = context.WithCancel(context.Background())
	c.current.Store(next)
	if before != nil {
		before.drop()
	}
}

// rereadInterval is how often the files are read again. Their contents are compared, because
// Kubernetes and editors change files in different ways.
const rereadInterval = 5 * time.Second

// Run follows changes of the files until ctx ends. It passes changed gossip keys to setKeys.
func (c *Credentials) Run(ctx context.Context, setKeys func([][]byte) error) {
	if c == nil {
		return
	}
	tick := time.NewTicker(rereadInterval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			if !c.Reread() {
				continue
			}
			if err := setKeys(c.GossipKeys()); err != nil {
				c.logger.Error("gossip continues with the old secret", "error", err)
			}
		case <-ctx.Done():
			return
		}
	}
}

// Reread reads the files again, as Run does every 5 s, and reports whether the secrets have
// changed. If a file is invalid, Reread logs that, and the node keeps its current secrets or
// certificate. Only one goroutine may call it.
func (c *Credentials) Reread() bool {
	secrets, err := c.config.read()
	c.report(errors.Join(err, c.api.load(c.config)))
	before := c.current.Load().secrets
	if err != nil || len(secrets) == len(before) && secrets.contains(before) && **secrets[0].key == **before[0].key {
		return false
	}
	c.use(secrets)
	c.logger.Info("the cluster's secret has changed", "in_use", secrets[0].ID(), "accepted", secrets.IDs())
	return true
}

// report logs an error about the files, unless it is the same as last time.
func (c *Credentials) report(err error) {
	before := c.reported
	c.reported = fmt.Sprint(err)
	if err != nil && c.reported != before {
		c.logger.Error("a file can't be used; the node keeps what it has", "error", err)
	}
}

// IDs returns the public ids of the secrets. The secret in use comes first.
func (c *Credentials) IDs() []string {
	if c == nil {
		return nil
	}
	return c.current.Load().secrets.IDs()
}

// Insecure reports whether the node accepts nodes and clients without the secret.
func (c *Credentials) Insecure() bool { return c == nil || c.config.Insecure }

// GossipKeys returns the keys for gossip, or nil without a secret. The encryption key comes first.
func (c *Credentials) GossipKeys() [][]byte {
	if c == nil {
		return nil
	}
	return c.current.Load().secrets.GossipKeys()
}

// NodeTLS returns the configuration for both sides of connections between nodes. When accepted
// ends, the connections that use this configuration must be closed.
func (c *Credentials) NodeTLS() (config *tls.Config, accepted context.Context) {
	k := c.current.Load()
	return k.nodes, k.accepted
}

// Accepted returns a context that ends when one of the current secrets is no longer accepted.
func (c *Credentials) Accepted() context.Context { return c.current.Load().accepted }

// IsRoot reports whether token is the root token of one of the secrets.
func (c *Credentials) IsRoot(token string) bool {
	return c.current.Load().roots[sha256.Sum256([]byte(token))]
}

// SessionKeys returns the keys that sign browser sessions. The key in use comes first.
func (c *Credentials) SessionKeys() [][]byte { return c.current.Load().secrets.derive(sessionInfo) }

// String returns the public ids of the secrets.
func (c *Credentials) String() string { return fmt.Sprint(c.IDs()) }

// APIName is a name in the certificate that each node generates for its HTTP API. Clients that
// trust the cluster's authority request this name, so they can reach a node at any address.
const APIName = "api.oncelog.internal"

// Certificates for the API are valid for 13 months, the maximum that browsers accept, and are
// replaced after one month. Clocks can differ by a month.
const (
	certificateAge  = 30 * 24 * time.Hour
	certificateLife = 13 * certificateAge
)

// apiCertificates contains the certificates for the HTTP API.
type apiCertificates struct {
	// mu guards the fields below.
	mu sync.Mutex
	// given is the certificate in Config.APICertFile, or nil.
	given *tls.Certificate
	// made is the certificate that the node has generated, and madeWith contains the secrets that
	// it belongs to.
	made     *tls.Certificate
	madeWith *keys
}

// load reads the certificate configured in c, if there is one.
func (a *apiCertificates) load(c Config) error {
	if c.APICertFile == "" {
		return nil
	}
	certificate, err := textfile.Read(c.APICertFile)
	key, keyErr := textfile.Read(c.APIKeyFile)
	var given tls.Certificate
	err = errors.Join(err, keyErr)
	if err == nil {
		given, err = tls.X509KeyPair(certificate, key)
	}
	if err != nil {
		return fmt.Errorf("certificate for the API in %s and %s: %w", c.APICertFile, c.APIKeyFile, err)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.given = &given
	return nil
}

// CertificateExpires returns when the certificate in Config.APICertFile expires. Without such a
// certificate, it returns the zero time, because the node renews its own.
func (c *Credentials) CertificateExpires() time.Time {
	if c == nil {
		return time.Time{}
	}
	c.api.mu.Lock()
	defer c.api.mu.Unlock()
	if c.api.given == nil {
		return time.Time{}
	}
	return c.api.given.Leaf.NotAfter
}

// APITLS returns the configuration for HTTPS, or nil if the API doesn't use TLS. hosts are the
// names and addresses that clients use to reach the node, with or without a port.
func (c *Credentials) APITLS(hosts []string) *tls.Config {
	if c == nil || c.config.PlainAPI {
		return nil
	}
	template := apiTemplate(hosts)
	return &tls.Config{
		MinVersion: tls.VersionTLS12, NextProtos: []string{"http/1.1"},
		GetCertificate: func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
			return c.api.choose(hello.ServerName, c.current.Load(), template), nil
		},
	}
}

// choose returns the certificate for a client that requests a name. Clients that trust the
// cluster's authority get the certificate that the node has generated, even if another one is
// configured.
func (a *apiCertificates) choose(name string, k *keys, template x509.Certificate) *tls.Certificate {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.given != nil && name != APIName {
		return a.given
	}
	now := time.Now()
	// Someone may have set the clock back since the certificate was generated.
	isCurrent := func(since time.Time) bool { return !now.Before(since) && !now.After(since.Add(2*certificateAge)) }
	if a.made == nil || a.madeWith != k || !isCurrent(a.made.Leaf.NotBefore) {
		template.NotBefore = now.Add(-certificateAge)
		template.NotAfter = now.Add(certificateLife - certificateAge)
		a.made = k.secrets[0].authority(apiAuthorityInfo).issue(&template)
		a.madeWith = k
	}
	return a.made
}

// apiTemplate returns a certificate template with a node's names.
func apiTemplate(hosts []string) x509.Certificate {
	t := x509.Certificate{ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}}
	for _, host := range append([]string{APIName, "localhost", "127.0.0.1", "::1"}, hosts...) {
		if name, _, err := net.SplitHostPort(host); err == nil {
			host = name
		}
		ip, err := netip.ParseAddr(host)
		switch {
		case err == nil && !ip.IsUnspecified():
			t.IPAddresses = append(t.IPAddresses, ip.WithZone("").AsSlice())
		case err != nil && host != "" && !strings.ContainsFunc(host, func(r rune) bool { return r > unicode.MaxASCII }):
			t.DNSNames = append(t.DNSNames, host)
		}
	}
	return t
}

// CheckAddr returns an error if a listener at addr, a host:port, would be open to other machines
// without a secret. setting names the source of the address.
func (c Config) CheckAddr(setting, addr string) error {
	if c.HasSecret() || c.Insecure || IsLoopback(addr) {
		return nil
	}
	return fmt.Errorf("%s %s can be reached from other machines, and the cluster has no secret: "+
		"whoever reaches it could read, change and destroy everything\n"+
		`make one with "oncelog secret new cluster.secret", copy it to each node, `+
		"and start them with --cluster-secret-file cluster.secret; or say --insecure", setting, addr)
}

// lookupTimeout limits the time for resolving a host name.
const lookupTimeout = 5 * time.Second

// IsLoopback reports whether only this machine can reach a listener at addr, a host:port. A host
// name counts as loopback if it resolves to loopback addresses only.
func IsLoopback(addr string) bool {
	host, _, err := net.SplitHostPort(addr)
	if err != nil || host == "" {
		return false
	}
	if ip, err := netip.ParseAddr(host); err == nil {
		return ip.Unmap().IsLoopback()
	}
	ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
	defer cancel()
	ips, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	for _, ip := range ips {
		if !ip.Unmap().IsLoopback() {
			return false
		}
	}
	return err == nil && len(ips) > 0
}
