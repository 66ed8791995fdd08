package security

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"encoding/pem"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/internal/testkit/testlog"
)

// The derived keys must never change, because nodes with different versions share a secret.
func TestDerivedKeysAreTheSameInEachVersion(t *testing.T) {
	t.Parallel()
	s := aSecret(7)
	publicKey := func(info string) string {
		key, err := s.authority(info).key.PublicKey.Bytes()
		require.NoError(t, err)
		return hex.EncodeToString(key[1:9])
	}
	require.Equal(t, map[string]string{
		"text": "oncelog_secret_BwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwc", "id": "cf6ad992",
		"root":   "oncelog_root_ewUTrVKAdj0FPTxW6A29E0cu519-ylp9jiKD-_2fRwg",
		"gossip": "12b2cd3d699eeb9580579c54b02f2dfe7d47d41aeb255c26202709540a86cb9f",
		"node":   "f5a6218d402868ea", "api": "5396b48d4567afcd",
	}, map[string]string{
		"text": s.Text(), "id": s.ID(), "root": s.RootToken(), "gossip": hex.EncodeToString(Secrets{s}.GossipKeys()[0]),
		"node": publicKey(nodeAuthorityInfo), "api": publicKey(apiAuthorityInfo),
	})
	first, second := Secrets{s}.APIAuthorities(), Secrets{s}.APIAuthorities()
	require.Equal(t, first, second, "each node prints the same certificate")
}

// open returns credentials that follow a file. write replaces the file's content.
func open(t *testing.T, log *testlog.Buffer, first ...Secret) (_ *Credentials, write func(text string)) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "cluster.secret")
	write = func(text string) { require.NoError(t, os.WriteFile(file, []byte(text), 0o600)) }
	write(textOf(first))
	c, err := Open(Config{SecretFile: file}, slog.New(slog.NewTextHandler(log, nil)))
	require.NoError(t, err)
	return c, write
}

func textOf(secrets Secrets) string {
	text := ""
	for _, s := range secrets {
		text += s.Text() + "\n"
	}
	return text
}

func TestCredentialsFollowTheFile(t *testing.T) {
	t.Parallel()
	a, b := aSecret(1), aSecret(2)
	log := new(testlog.Buffer)
	c, write := open(t, log, a)
	_, accepted := c.NodeTLS()
	require.Equal(t, accepted, c.Accepted())
	require.False(t, c.Reread(), "nothing has changed")
	require.True(t, c.IsRoot(a.RootToken()))
	require.False(t, c.IsRoot(b.RootToken()))
	require.False(t, c.IsRoot(""))

	for _, step := range []Secrets{{a, b}, {b, a}} {
		write("# a comment\n" + textOf(step))
		require.True(t, c.Reread())
		require.Equal(t, step.IDs(), c.IDs())
		require.Equal(t, step.GossipKeys(), c.GossipKeys())
		require.True(t, c.IsRoot(a.RootToken()))
		require.True(t, c.IsRoot(b.RootToken()))
		require.NoError(t, accepted.Err(), "the connections stay")
	}

	// If the file is invalid or missing, nothing changes, and the error is logged once.
	write("half a secr")
	require.False(t, c.Reread())
	require.False(t, c.Reread())
	require.NoError(t, os.Remove(c.config.SecretFile))
	require.False(t, c.Reread())
	require.Len(t, c.IDs(), 2)
	require.Equal(t, 1, strings.Count(log.String(), "isn't a secret"), log)
	require.Equal(t, 1, strings.Count(log.String(), "there is no file"), log)

	write(textOf(Secrets{b}))
	require.True(t, c.Reread())
	require.False(t, c.IsRoot(a.RootToken()))
	require.Error(t, accepted.Err(), "connections that were made with the old secret end")
	_, accepted = c.NodeTLS()
	require.NoError(t, accepted.Err())
	require.NotContains(t, log.String(), "oncelog_secret_AQ")
}

// shakeHands connects a client to a server, and returns the errors of both.
func shakeHands(t *testing.T, client, server *tls.Config) (clientErr, serverErr error) {
	t.Helper()
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	require.NoError(t, err)
	here, err := new(net.Dialer).DialContext(t.Context(), "tcp", l.Addr().String())
	require.NoError(t, err)
	there, err := l.Accept()
	require.NoError(t, err)
	require.NoError(t, l.Close())
	done := make(chan error, 1)
	deadline := time.Now().Add(time.Minute)
	require.NoError(t, here.SetDeadline(deadline))
	require.NoError(t, there.SetDeadline(deadline))
	go func() {
		s := tls.Server(there, server)
		err := s.HandshakeContext(t.Context())
		if err == nil {
			_, err = s.Write([]byte("x"))
		}
		_ = there.Close()
		done <- err
	}()
	c := tls.Client(here, client)
	err = c.HandshakeContext(t.Context())
	if err == nil {
		_, err = c.Read(make([]byte, 1))
	}
	_ = here.Close()
	return err, <-done
}

// While the secret is being changed, nodes accept each other if they are at most one step apart.
func TestNodesKnowEachOther(t *testing.T) {
	t.Parallel()
	a, b := aSecret(1), aSecret(2)
	steps := []Secrets{{a}, {a, b}, {b, a}, {b}}
	for i, x := range steps {
		for j, y := range steps {
			err, serverErr := shakeHands(t, x.nodeTLS(), y.nodeTLS())
			if near := i-j >= -1 && i-j <= 1; near {
				require.NoError(t, err, "%d to %d", i, j)
				require.NoError(t, serverErr)
			} else if i == 0 && j == 3 || i == 3 && j == 0 {
				require.Error(t, err)
				require.Error(t, serverErr)
			}
		}
	}

	// Clients of the API can't impersonate nodes, and neither can anyone without a certificate.
	api := a.authority(apiAuthorityInfo).issue(&x509.Certificate{
		DNSNames: []string{nodeName}, NotBefore: beginOfTime, NotAfter: endOfTime, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	})
	for _, certificates := range [][]tls.Certificate{nil, {*api}} {
		stranger := steps[0].nodeTLS()
		stranger.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			if certificates == nil {
				return new(tls.Certificate), nil
			}
			return &certificates[0], nil
		}
		err, serverErr := shakeHands(t, stranger, steps[0].nodeTLS())
		require.Error(t, err)
		require.Error(t, serverErr)
	}
}

func clientOf(s Secrets, name string) *tls.Config {
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(s.APIAuthorities())
	return &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: pool, ServerName: name}
}

func TestCertificateOfTheAPI(t *testing.T) {
	t.Parallel()
	a, b := aSecret(1), aSecret(2)
	c, write := open(t, new(testlog.Buffer), a)
	server := c.APITLS([]string{"10.0.0.1:8080", "log.example", "0.0.0.0:8080", "[fe80::1%eth0]:1", "ü.example"})
	for _, name := range []string{APIName, "localhost", "127.0.0.1", "::1", "10.0.0.1", "log.example", "fe80::1"} {
		err, _ := shakeHands(t, clientOf(Secrets{a}, name), server)
		require.NoError(t, err, name)
	}
	err, _ := shakeHands(t, clientOf(Secrets{a}, "other.example"), server)
	require.ErrorAs(t, err, new(x509.HostnameError))
	err, _ = shakeHands(t, clientOf(Secrets{b}, APIName), server)
	require.ErrorAs(t, err, new(x509.UnknownAuthorityError))

	write(textOf(Secrets{b, a}))
	require.True(t, c.Reread())
	err, _ = shakeHands(t, clientOf(Secrets{a}, APIName), server)
	require.ErrorAs(t, err, new(x509.UnknownAuthorityError))
	err, _ = shakeHands(t, clientOf(Secrets{a, b}, APIName), server)
	require.NoError(t, err, "a client that has both authorities notices nothing")
	require.Nil(t, (*Credentials)(nil).APITLS(nil))
}

// writeCertificate writes a self-signed certificate for name, and returns the configuration of a
// client that trusts it.
func writeCertificate(t *testing.T, certFile, keyFile, name string) *tls.Config {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(t, err)
	template := &x509.Certificate{DNSNames: []string{name}, NotAfter: endOfTime, IsCA: true, BasicConstraintsValid: true}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	require.NoError(t, err)
	private, err := x509.MarshalPKCS8PrivateKey(key)
	require.NoError(t, err)
	certificate := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
	require.NoError(t, os.WriteFile(certFile, certificate, 0o600))
	require.NoError(t, os.WriteFile(keyFile, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private}), 0o600))
	pool := x509.NewCertPool()
	require.True(t, pool.AppendCertsFromPEM(certificate))
	return &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: pool, ServerName: name}
}

func TestAGivenCertificate(t *testing.T) {
	t.Parallel()
	a, dir := aSecret(1), t.TempDir()
	config := Config{Secrets: Secrets{a}, APICertFile: filepath.Join(dir, "cert"), APIKeyFile: filepath.Join(dir, "key")}
	_, err := Open(config, slog.New(slog.DiscardHandler))
	require.ErrorContains(t, err, config.APICertFile)
	first := writeCertificate(t, config.APICertFile, config.APIKeyFile, "log.example")
	log := new(testlog.Buffer)
	c, err := Open(config, slog.New(slog.NewTextHandler(log, nil)))
	require.NoError(t, err)
	pair, err := tls.LoadX509KeyPair(config.APICertFile, config.APIKeyFile)
	require.NoError(t, err)
	require.Equal(t, pair.Leaf.NotAfter, c.CertificateExpires(), "operators are told")
	own, err := Open(Config{Secrets: Secrets{a}}, slog.New(slog.DiscardHandler))
	require.NoError(t, err)
	require.Zero(t, own.CertificateExpires(), "the node renews its own")
	server := c.APITLS(nil)
	err, _ = shakeHands(t, first, server)
	require.NoError(t, err)
	err, _ = shakeHands(t, clientOf(Secrets{a}, APIName), server)
	require.NoError(t, err, "who has the cluster's authority needs no other")

	second := writeCertificate(t, config.APICertFile, config.APIKeyFile, "log.example")
	require.False(t, c.Reread())
	err, _ = shakeHands(t, second, server)
	require.NoError(t, err, "a renewed certificate is in use without a restart")
	require.NoError(t, os.WriteFile(config.APIKeyFile, nil, 0o600))
	require.False(t, c.Reread())
	err, _ = shakeHands(t, second, server)
	require.NoError(t, err, "a broken one is not")
	require.Contains(t, log.String(), "certificate for the API in "+config.APICertFile)
}

func TestAddressesBeyondLoopbackNeedASecret(t *testing.T) {
	t.Parallel()
	for addr, loopback := range map[string]bool{
		"127.0.0.1:8080": true, "127.0.0.2:1": true, "[::1]:8080": true, "localhost:8080": true, "[::ffff:127.0.0.1]:1": true,
		"10.0.0.1:8080": false, "0.0.0.0:8080": false, "[::]:8080": false, ":8080": false, "[fe80::1]:1": false, "192.0.2.1:0": false,
		"no-such-host.invalid:8080": false, "nonsense": false,
	} {
		require.Equal(t, loopback, IsLoopback(addr), addr)
		require.Equal(t, loopback, Config{}.CheckAddr("HTTP address", addr) == nil, addr)
		require.NoError(t, Config{Insecure: true}.CheckAddr("HTTP address", addr))
		require.NoError(t, Config{SecretFile: "f"}.CheckAddr("HTTP address", addr))
	}
	require.EqualError(t, Config{}.CheckAddr("--http-addr", "10.0.0.1:8080"),
		"--http-addr 10.0.0.1:8080 can be reached from other machines, and the cluster has no secret: whoever reaches it could read, change and destroy everything\n"+
			`make one with "oncelog secret new cluster.secret", copy it to each node, and start them with --cluster-secret-file cluster.secret; or say --insecure`)
}
