package acceptance

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"encoding/pem"
	"io"
	"math/big"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/node/security"
)

func TestSecretCommands(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "cluster.secret")
	f := do(t, "", "secret", "new", file)
	require.Equal(t, cli.ExitGood, f.status)
	require.Empty(t, f.out)
	require.Regexp(t, `has a new secret, [0-9a-f]{8}: copy it to each node, and start them with --cluster-secret-file`, f.err)
	again := do(t, "", "secret", "new", file)
	require.Equal(t, cli.ExitFailed, again.status)
	require.Contains(t, again.err, "exists: a cluster may use it")
	text, err := os.ReadFile(file)
	require.NoError(t, err)
	require.NotContains(t, f.err+again.err, strings.TrimSpace(string(text)))

	ca := good(t, "", "secret", "ca", file)
	require.Equal(t, 1, strings.Count(ca, "BEGIN CERTIFICATE"))
	require.Equal(t, ca, good(t, "", "secret", "ca", file))
	require.Regexp(t, `^oncelog_root_[\w-]{43}\n$`, good(t, "", "secret", "token", file))

	for _, says := range []string{"uses .* and accepts .* too", "uses .* and accepts .* too", "has only the new secret"} {
		f := do(t, "", "secret", "next", file)
		require.Equal(t, cli.ExitGood, f.status)
		require.Regexp(t, says, f.err)
	}
	require.NotEqual(t, ca, good(t, "", "secret", "ca", file))
	missing := do(t, "", "secret", "ca", file+".not")
	require.Equal(t, cli.ExitFailed, missing.status)
	require.Contains(t, missing.err, "there is no file")
}

// All commands find the secret in the same places as client commands.
func TestSecretOfTheVariables(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	f := do(t, "", "secret", "token")
	require.Equal(t, cli.ExitFailed, f.status)
	require.Contains(t, f.err, "there is no file cluster.secret: give the file with the cluster's secret")
	require.NotContains(t, f.err, "secret new", "a token of a new secret would be refused")

	file := filepath.Join(dir, "ours.secret")
	t.Setenv(cli.SecretFileVariable, file)
	good(t, "", "secret", "new")
	good(t, "", "secret", "new", "cluster.secret")
	secrets, err := security.Read(file)
	require.NoError(t, err)
	token, ca := secrets[0].RootToken()+"\n", string(secrets.APIAuthorities())
	require.Equal(t, token, good(t, "", "secret", "token"))
	require.Equal(t, ca, good(t, "", "secret", "ca"))
	require.NotEqual(t, token, good(t, "", "secret", "token", "cluster.secret"), "an argument counts more")
	require.Contains(t, do(t, "", "secret", "next").err, file+" uses ")

	t.Setenv(cli.SecretFileVariable, "")
	t.Setenv(cli.SecretVariable, secrets[0].Text())
	require.Equal(t, token, good(t, "", "secret", "token"))
	require.Equal(t, ca, good(t, "", "secret", "ca"))
	require.Empty(t, good(t, "", "secret", "token", "--out", "root.token"))
	text, err := os.ReadFile("root.token")
	require.NoError(t, err)
	require.Equal(t, token, string(text))
}

// A node with a secret serves commands that have it, and tells the others what is missing. Its
// output never contains the secret, or a key or token that is derived from it.
func TestSecuredNodeAndItsClients(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "cluster.secret")
	_, err := security.Create(file)
	require.NoError(t, err)
	secrets, err := security.Read(file)
	require.NoError(t, err)
	data := filepath.Join(dir, "n1")
	node := startCommand(t, append(serveArgs(data), "--cluster-secret-file", file, "--log-level", "debug")...)
	url := node.err.Find(t, `n1 serves (https://[0-9.:]+);`)
	target := "--targets=" + url

	f := do(t, "", "stats", "--targets", strings.Replace(url, "https", "http", 1))
	require.Equal(t, cli.ExitFailed, f.status)
	require.Contains(t, f.err, "this port speaks HTTPS: use https://")
	ca, token := filepath.Join(dir, "ca.crt"), filepath.Join(dir, "token")
	require.NoError(t, os.WriteFile(ca, secrets.APIAuthorities(), 0o600))
	f = do(t, "", "stats", target, "--ca-file", ca)
	require.Equal(t, cli.ExitFailed, f.status)
	require.Contains(t, f.err, "a token is needed")
	require.Contains(t, f.err, "name a file with a valid token with --token-file")
	f = do(t, "", "stats", target, "--timeout", "1h")
	require.Equal(t, cli.ExitFailed, f.status)
	require.Contains(t, f.err, "certificate signed by unknown authority")
	require.Contains(t, f.err, "to trust the nodes, name the cluster's secret in ONCELOG_CLUSTER_SECRET_FILE")
	require.NoError(t, os.WriteFile(token, []byte(secrets[0].RootToken()+"\n"), 0o600))
	good(t, "", "stats", target, "--ca-file", ca, "--token-file", token)

	other := filepath.Join(dir, "other.secret")
	good(t, "", "secret", "new", other)
	t.Setenv(cli.SecretFileVariable, other)
	require.Contains(t, do(t, "", "stats", target).err, "the nodes have another secret or certificate authority")
	t.Setenv(cli.SecretFileVariable, file)
	await(t, cli.ExitGood, `n1 +leader +up to date .* `+secrets[0].ID(), "status", target)
	good(t, someEvents, "publish", target)
	require.Equal(t, 3, strings.Count(good(t, "", "events", target, "--output", "json"), "\n"))
	require.Regexp(t, `GOOD: \d+ checks on 1 node `, good(t, "", "load", target, "--events", "1000", "--verify"))
	await(t, cli.ExitGood, "", "health", target)
	view := good(t, "", "status", target, "--output", "json")
	address := func(name string) string {
		return regexp.MustCompile(`"` + name + `":"([^"]+)"`).FindStringSubmatch(view)[1]
	}
	doctor := []string{
		"doctor", target, "--data-dir", data, "--http-addr", address("http_addr"),
		"--raft-addr", address("raft_addr"), "--gossip-addr", address("gossip_addr"), "--join", address("gossip_addr"),
	}
	await(t, cli.ExitGood, healthy, doctor...)
	stranger := do(t, "", append(doctor, "--cluster-secret-file", other)...).out
	require.Contains(t, stranger, "FAIL  secret          "+url+" has another secret")
	require.Contains(t, stranger, "FAIL  gossip          "+address("gossip_addr")+" responds over TCP, but not over UDP: open UDP, and check that both nodes have the same secret")

	shop := strings.TrimSpace(good(t, "", "token", "create", "shop", "--can", "read", target))
	said := view + metricsOf(t, url, shop, secrets.APIAuthorities()) + good(t, "", "token", "list", target, "--output", "json")
	require.Contains(t, said, "oncelog_http_connections")
	require.Equal(t, cli.ExitGood, node.end())
	said += node.err.String()
	key := secrets.GossipKeys()[0]
	for _, leak := range []string{secrets[0].Text(), secrets[0].RootToken(), shop, string(key), hex.EncodeToString(key)} {
		require.NotContains(t, said, leak)
	}
}

// metricsOf returns the metrics that Prometheus gets from a node.
func metricsOf(t *testing.T, url, token string, authority []byte) string {
	t.Helper()
	trusted := x509.NewCertPool()
	require.True(t, trusted.AppendCertsFromPEM(authority))
	transport := &http.Transport{TLSClientConfig: &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: trusted}}
	defer transport.CloseIdleConnections()
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url+"/metrics", http.NoBody)
	require.NoError(t, err)
	r.Header.Set("Authorization", "Bearer "+token)
	res, err := transport.RoundTrip(r)
	require.NoError(t, err)
	defer func() { _ = res.Body.Close() }()
	text, err := io.ReadAll(res.Body)
	require.NoError(t, err)
	require.Equal(t, http.StatusOK, res.StatusCode, string(text))
	return string(text)
}

// According to the clock of the machine where the command runs, the node's certificate isn't valid
// yet.
func TestAWrongClockIsNoWrongSecret(t *testing.T) {
	t.Parallel()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(t, err)
	later := time.Now().AddDate(2, 0, 0)
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), NotBefore: later, NotAfter: later.AddDate(1, 0, 0), DNSNames: []string{security.APIName},
		IsCA: true, BasicConstraintsValid: true,
	}
	certificate, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	require.NoError(t, err)
	node := httptest.NewUnstartedServer(http.NotFoundHandler())
	node.TLS = &tls.Config{MinVersion: tls.VersionTLS12, Certificates: []tls.Certificate{{Certificate: [][]byte{certificate}, PrivateKey: key}}}
	node.StartTLS()
	defer node.Close()
	ca := filepath.Join(t.TempDir(), "ca.crt")
	require.NoError(t, os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate}), 0o600))
	f := do(t, "", "status", "--targets", node.URL, "--ca-file", ca)
	require.Contains(t, f.err, "a clock is wrong: run NTP")
	require.NotContains(t, f.err, "secret")
	clock := findingOf(t, "clock", "--targets", node.URL, "--ca-file", ca)
	require.Contains(t, clock.Detail, "run NTP on both")
}
