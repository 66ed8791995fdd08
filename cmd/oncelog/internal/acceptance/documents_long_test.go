//go:build long

package acceptance

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster/clustertest"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/node"
)

// example is a block of commands, followed by the block of their output.
var example = regexp.MustCompile("(?s)```sh\n([^`]*)```\n```text\n([^`]*)```")

// On a new cluster, the commands in a document print the output below them, in this order.
func TestCommandsOfTheDocuments(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for _, name := range []string{"theory.md", "meters.md", "retention.md", "notices.md", "definitions.md"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			testenv.SkipShort(t)
			requireCommandsWork(t, pageOfManual(t, name), portsOfNewCluster(t), func(string) {})
		})
	}
}

// The guides' events are stored in December 2026, and their statements are read in January.
func TestCommandsOfTheGuidesToBalances(t *testing.T) {
	t.Parallel()
	testenv.SkipShort(t)
	_, movingIn := partsOfBilling(t)
	for name, text := range map[string]string{"balances.md": pageOfManual(t, "balances.md"), "billing.md": movingIn} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var months atomic.Int32
			begin := time.Now()
			clock := func() time.Time {
				return time.Date(2026, time.December+time.Month(months.Load()), 21, 0, 0, 0, 0, time.UTC).Add(time.Since(begin))
			}
			c := clustertest.Start(t, clustertest.WithNodes(1), clustertest.WithConfig(func(c *node.Config) { c.Clock = clock }))
			requireCommandsWork(t, text, strings.NewReplacer("http://127.0.0.1:8080", c.URLs()[0]), func(commands string) {
				if strings.Contains(commands, "last-month") {
					months.Store(1)
				}
			})
		})
	}
}

func pageOfManual(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(repository + "/docs/" + name)
	require.NoError(t, err)
	return string(text)
}

// partsOfBilling splits docs/billing.md. Its invoices continue docs/totals.md, but moving in
// starts with an empty cluster.
func partsOfBilling(t *testing.T) (invoices, movingIn string) {
	t.Helper()
	invoices, movingIn, found := strings.Cut(pageOfManual(t, "billing.md"), "\n## Move a running business in\n")
	require.True(t, found)
	return invoices, movingIn
}

// requireCommandsWork calls prepare before each block of commands.
func requireCommandsWork(t *testing.T, text string, ports *strings.Replacer, prepare func(commands string)) {
	if _, err := exec.LookPath("curl"); err != nil {
		t.Skip("no curl here, which the document uses")
	}
	if _, err := exec.LookPath("jq"); err != nil && strings.Contains(text, "| jq ") {
		t.Skip("no jq here, which the document uses")
	}
	examples := example.FindAllStringSubmatch(text, -1)
	require.NotEmpty(t, examples)
	require.Len(t, examples, strings.Count(text, "```text"), "each output stands below its commands")

	here := t.TempDir()
	program, err := os.Executable()
	require.NoError(t, err)
	require.NoError(t, os.Mkdir(filepath.Join(here, "bin"), 0o700))
	require.NoError(t, os.Symlink(program, filepath.Join(here, "bin", "oncelog")))
	for _, file := range savedFile.FindAllStringSubmatch(text, -1) {
		require.NoError(t, os.WriteFile(filepath.Join(here, file[1]), []byte(file[2]), 0o600))
	}
	environment := append(os.Environ(), ports.Replace("ONCELOG_TARGETS=http://127.0.0.1:8080"))
	for _, e := range examples {
		prepare(e[1])
		requirePrinted(t, here, environment, ports.Replace(e[1]), e[2])
	}
}

// requirePrinted runs commands in a directory and requires that they print a text. On a busy
// machine, a node may miss the responses of others, so commands that publish nothing are retried.
func requirePrinted(t *testing.T, dir string, environment []string, commands, want string) {
	t.Helper()
	for begin := time.Now(); ; time.Sleep(pollInterval) {
		cmd := exec.CommandContext(t.Context(), "bash", "-c", commands)
		cmd.Dir, cmd.Env = dir, environment
		printed, err := cmd.CombinedOutput()
		printed = endedWait.ReplaceAll(printed, nil)
		if err == nil && slices.Equal(strings.Fields(want), strings.Fields(string(printed))) {
			return
		}
		if strings.Contains(commands, "publish") || time.Since(begin) > time.Minute {
			require.NoError(t, err, "%s\n%s", commands, printed)
			require.Equal(t, strings.Fields(want), strings.Fields(string(printed)), commands)
		}
	}
}

// The reader of docs/consuming.md gets each event once, in order, with one event in each response,
// even behind a proxy.
func TestReaderOfTheDocuments(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.SkipShort(t)
	text, err := os.ReadFile(repository + "/docs/consuming.md")
	require.NoError(t, err)
	script := regexp.MustCompile("(?s)```sh\n(next=.*?)```").FindStringSubmatch(string(text))
	require.Len(t, script, 2)
	reader := strings.NewReplacer("while true", "for request in 1 2 3", "limit=100", "limit=1").Replace(script[1])
	require.NotEqual(t, script[1], reader)
	ports := portsOfNewCluster(t)
	for _, payload := range []string{`{"n": 1}`, `{"n": 2}`, `{"n": 3}`} {
		good(t, "", "publish", "--timeout", "1m", "--targets", ports.Replace("http://127.0.0.1:8081"), "--topic", "order", payload)
	}
	node := ports.Replace("http://localhost:8080")
	address, err := url.Parse(node)
	require.NoError(t, err)
	proxy := httptest.NewUnstartedServer(httputil.NewSingleHostReverseProxy(address))
	proxy.EnableHTTP2 = true // where the names of headers are in lower case
	proxy.StartTLS()
	defer proxy.Close()
	dir := t.TempDir()
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: proxy.Certificate().Raw})
	require.NoError(t, os.WriteFile(filepath.Join(dir, "ca.crt"), ca, 0o600))
	for _, server := range []string{node, proxy.URL} {
		script := strings.NewReplacer("http://localhost:8080", server, "curl ", "curl --cacert ca.crt ").Replace(reader)
		cmd := exec.CommandContext(t.Context(), "bash", "-euc", script)
		cmd.Dir = dir
		read, err := cmd.CombinedOutput()
		require.NoError(t, err, "%s", read)
		require.Regexp(t, `^\[{"id":1,.*"n":1.*\[{"id":2,.*"n":2.*\[{"id":3,.*"n":3[^\[]*$`, string(read))
	}
}

// The curl worker in docs/consuming.md gets the responses below its requests.
func TestWorkerOfTheDocuments(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.SkipShort(t)
	text, err := os.ReadFile(repository + "/docs/consuming.md")
	require.NoError(t, err)
	requests := regexp.MustCompile("(?s)```sh\n(curl [^`]*/consumers/[^`]*)```\n\n```json\n([^`]*)```").FindAllStringSubmatch(string(text), -1)
	require.Len(t, requests, 2)
	ports := portsOfNewCluster(t)
	for _, id := range []string{"A17", "A18", "A19"} {
		good(t, "", "publish", "--timeout", "1m", "--targets", ports.Replace("http://127.0.0.1:8081"), "--topic", "order", "--event-id", id, `{"total": 5}`)
	}
	for _, r := range requests {
		script := strings.ReplaceAll(ports.Replace(r[1]), "curl ", "curl -sS --fail-with-body ")
		said, err := exec.CommandContext(t.Context(), "bash", "-euc", script).CombinedOutput()
		require.NoError(t, err, "%s", said)
		shown := strings.NewReplacer("\n ", "", "\n", "").Replace(r[2])
		require.Regexp(t, strings.ReplaceAll(regexp.QuoteMeta(shown), "…", ".*")+"$", string(said))
	}
}

// portsOfNewCluster starts a cluster, and returns a replacer from the ports in the documentation to
// the cluster's own ports.
func portsOfNewCluster(t *testing.T) *strings.Replacer {
	t.Helper()
	c := startCommand(t, append([]string{"cluster", "--data-dir", t.TempDir()}, freePorts...)...)
	c.err.Find(t, "press Ctrl-C to stop all nodes")
	ports := regexp.MustCompile(`http://127.0.0.1:(\d+)`).FindAllStringSubmatch(c.out.String(), -1)
	require.Len(t, ports, 3)
	return strings.NewReplacer("8080", ports[0][1], "8081", ports[1][1], "8082", ports[2][1])
}

// If nginx is configured as in docs/webhooks.md, no webhook is lost when a node is silent. Like
// GitHub, the sender waits for 10 s and never retries.
func TestNginxOfTheDocuments(t *testing.T) {
	testenv.Slow(t)
	testenv.SkipShort(t)
	program := nginxProgram(t)
	dir := t.TempDir()
	c := startCommand(t, append([]string{"cluster", "--data-dir", filepath.Join(dir, "data"), "--config", inboxConfig(t, dir)}, freePorts...)...)
	c.err.Find(t, "press Ctrl-C to stop all nodes")
	nodes := regexp.MustCompile(`(\d+) +http://(127.0.0.1:\d+)`).FindAllStringSubmatch(c.out.String(), -1)
	require.Len(t, nodes, 3)
	hooks := startNginx(t, program, toPlainNodes(webhooksConfig(t)), nodes[0][2], nodes[1][2], nodes[2][2])

	silent, err := strconv.Atoi(nodes[1][1])
	require.NoError(t, err)
	require.NoError(t, syscall.Kill(silent, syscall.SIGSTOP))
	t.Cleanup(func() { _ = syscall.Kill(silent, syscall.SIGCONT) })
	const webhooks = 200
	var sending sync.WaitGroup
	for i := range webhooks {
		sending.Go(func() {
			if text, err := sendWebhook(t, hooks, i); err != nil || !strings.Contains(text, `"status":"stored"`) {
				t.Logf("webhook %d: %s %v", i, text, err) // the sender ignores errors
			}
		})
		time.Sleep(10 * time.Millisecond)
	}
	sending.Wait()
	running := "http://" + nodes[0][2] + ",http://" + nodes[2][2]
	var f result
	require.Eventually(t, func() bool {
		f = do(t, "", "events", "--targets", running, "--topic", "github.push", "--output", "json")
		return f.status == cli.ExitGood && strings.Count(f.out, "\n") == webhooks // the silent node may have been the leader
	}, time.Minute, 100*time.Millisecond, "each webhook is stored once: %+v", &f)
}

// The same works for nodes that use HTTPS and have another certificate for other clients.
func TestNginxAndHTTPS(t *testing.T) {
	t.Parallel()
	program := nginxProgram(t)
	dir := t.TempDir()
	secret, ca, certificate, key := filepath.Join(dir, "secret"), filepath.Join(dir, "ca"), filepath.Join(dir, "certificate"), filepath.Join(dir, "key")
	good(t, "", "secret", "new", secret)
	require.NoError(t, os.WriteFile(ca, []byte(good(t, "", "secret", "ca", secret)), 0o600))
	other := httptest.NewTLSServer(nil)
	other.Close()
	private, err := x509.MarshalPKCS8PrivateKey(other.TLS.Certificates[0].PrivateKey)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(certificate, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: other.Certificate().Raw}), 0o600))
	require.NoError(t, os.WriteFile(key, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private}), 0o600))

	node := startCommand(t, append(serveArgs(filepath.Join(dir, "data")), "--config", inboxConfig(t, dir),
		"--cluster-secret-file", secret, "--api-cert-file", certificate, "--api-key-file", key)...)
	secured := strings.Replace(webhooksConfig(t), "/etc/nginx/oncelog-ca.crt", ca, 1)
	hooks := startNginx(t, program, secured, node.err.Find(t, `serves https://([0-9.:]+)`))
	text, err := sendWebhook(t, hooks, 1)
	require.NoError(t, err)
	require.Contains(t, text, `"status":"stored"`)
}

// nginx serves the API under a path, and verifies the nodes with the cluster's certificate.
func TestNginxServesTheAPI(t *testing.T) {
	t.Parallel()
	program := nginxProgram(t)
	dir := t.TempDir()
	secret, ca := filepath.Join(dir, "secret"), filepath.Join(dir, "ca")
	good(t, "", "secret", "new", secret)
	require.NoError(t, os.WriteFile(ca, []byte(good(t, "", "secret", "ca", secret)), 0o600))
	node := startCommand(t, append(serveArgs(filepath.Join(dir, "data")), "--cluster-secret-file", secret)...)
	config := strings.Replace(nginxFile(t), "/etc/nginx/oncelog-ca.crt", ca, 1)
	api := startNginx(t, program, config, node.err.Find(t, `serves https://([0-9.:]+)`))
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://example.com/log/events", http.NoBody)
	require.NoError(t, err)
	r.Header.Set("Authorization", "Bearer "+strings.TrimSpace(good(t, "", "secret", "token", secret)))
	res, err := api.Do(r)
	require.NoError(t, err)
	defer func() { _ = res.Body.Close() }()
	require.Equal(t, http.StatusOK, res.StatusCode)
}

// By default, nginx uses HTTP/1.0, where a response ends with the connection. Its client still
// notices if a node is killed while it responds.
func TestAKilledNodeBehindNginx(t *testing.T) {
	testenv.SkipShort(t)
	program := nginxProgram(t)
	c := startCommand(t, append([]string{"cluster", "--nodes=1", "--data-dir", t.TempDir()}, freePorts...)...)
	c.err.Find(t, "press Ctrl-C to stop all nodes")
	addr := c.out.Find(t, `http://(127.0.0.1:\d+)`)
	pid, err := strconv.Atoi(c.out.Find(t, `n1 +(\d+)`))
	require.NoError(t, err)
	var events strings.Builder // more than the sockets hold
	for i := range 24 {
		fmt.Fprintf(&events, `{"topic":"a","event_id":"%d","timestamp":"2026-01-01T00:00:00Z","source":"t","payload":{"x":"%s"}}`, i, strings.Repeat("x", 1_000_000))
	}
	good(t, events.String(), "publish", "--timeout", "1m", "--targets", "http://"+addr)

	config := toPlainNodes(nginxFile(t))
	const newer = "proxy_http_version 1.1;"
	require.Contains(t, config, newer)
	reader := startNginx(t, program, strings.Replace(config, newer, "proxy_buffering off;", 1), addr)
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://localhost/log/events", http.NoBody)
	require.NoError(t, err)
	r.Header.Set("Accept", "application/x-ndjson")
	reader.Timeout = time.Minute
	res, err := reader.Do(r)
	require.NoError(t, err)
	defer func() { _ = res.Body.Close() }()
	require.Equal(t, http.StatusOK, res.StatusCode)
	_, err = io.CopyN(io.Discard, res.Body, 1000)
	require.NoError(t, err)
	require.NoError(t, syscall.Kill(pid, syscall.SIGKILL))
	n, err := io.Copy(io.Discard, res.Body)
	require.Less(t, n, int64(24_000_000))
	require.ErrorIs(t, err, io.ErrUnexpectedEOF)
}

const webhookKey = "a key that only GitHub and this test know"

// inboxConfig writes a configuration file with an inbox, and returns its name.
func inboxConfig(t *testing.T, dir string) string {
	t.Helper()
	key, config := filepath.Join(dir, "github.key"), filepath.Join(dir, "oncelog.toml")
	require.NoError(t, os.WriteFile(key, []byte(webhookKey), 0o600))
	text := fmt.Sprintf("[inbox.github]\nscheme = \"github\"\nsecret-file = %q\ntopic = \"github\"\n", key)
	require.NoError(t, os.WriteFile(config, []byte(text), 0o600))
	return config
}

// sendWebhook sends a webhook like GitHub, and returns the response.
func sendWebhook(t *testing.T, hooks *http.Client, i int) (string, error) {
	t.Helper()
	body := fmt.Sprintf(`{"n":%d}`, i)
	mac := hmac.New(sha256.New, []byte(webhookKey))
	mac.Write([]byte(body))
	r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://hooks.example.com/inbox/github", strings.NewReader(body))
	require.NoError(t, err)
	r.Header = http.Header{
		"Content-Type": {"application/json"}, "X-Github-Event": {"push"}, "X-Github-Delivery": {strconv.Itoa(i)},
		"X-Hub-Signature-256": {"sha256=" + hex.EncodeToString(mac.Sum(nil))},
	}
	res, err := hooks.Do(r)
	if err != nil {
		return "", err
	}
	defer func() { _ = res.Body.Close() }()
	text, err := io.ReadAll(res.Body)
	return string(text), err
}

// nginxProgram returns the path of nginx, or skips the test.
func nginxProgram(t *testing.T) string {
	t.Helper()
	testenv.SkipShort(t)
	for _, name := range []string{"nginx", "/usr/sbin/nginx"} {
		if path, err := exec.LookPath(name); err == nil {
			return path
		}
	}
	t.Skip("no nginx here, which docs/webhooks.md sets up")
	return ""
}

// nginxFile returns the complete configuration that docs/operations.md links to.
func nginxFile(t *testing.T) string {
	t.Helper()
	text, err := os.ReadFile(repository + "/cluster/deploy/proxies/nginx.conf")
	require.NoError(t, err)
	return string(text)
}

// nginxConfig returns the nginx configuration in a document.
func nginxConfig(t *testing.T, document string) string {
	t.Helper()
	text, err := os.ReadFile(repository + "/docs/" + document)
	require.NoError(t, err)
	blocks := regexp.MustCompile("(?s)```nginx\n(.*?)```").FindAllStringSubmatch(string(text), -1)
	require.Len(t, blocks, 1)
	return blocks[0][1]
}

// toPlainNodes changes a configuration for a test's nodes, which have no secret.
func toPlainNodes(config string) string {
	config = regexp.MustCompile(`(?m)^ *proxy_ssl_.*\n`).ReplaceAllString(config, "")
	return strings.Replace(config, "proxy_pass https:", "proxy_pass http:", 1)
}

// webhooksConfig returns the complete configuration with the lines that
// docs/webhooks.md changes or adds.
func webhooksConfig(t *testing.T) string {
	t.Helper()
	config := nginxFile(t)
	old := regexp.MustCompile(`(?ms)^    location .*?^    \}\n`).FindString(config)
	require.NotEmpty(t, old)
	location := old
	for line := range strings.Lines(nginxConfig(t, "webhooks.md")) {
		directive, _, _ := strings.Cut(strings.TrimSpace(line), " ")
		same := regexp.MustCompile(`(?m)^ *` + directive + ` .*\n`)
		if same.MatchString(location) {
			location = same.ReplaceAllLiteralString(location, line)
		} else {
			location = strings.TrimSuffix(location, "    }\n") + line + "    }\n"
		}
	}
	return strings.Replace(config, old, location, 1)
}

// startNginx starts nginx in front of nodes, with a configuration from the documentation. It
// returns a client that sends all requests to nginx, and has the same timeout as GitHub.
func startNginx(t *testing.T, program, config string, nodes ...string) *http.Client {
	t.Helper()
	dir := t.TempDir()
	socket := filepath.Join(dir, "socket")
	replace := func(old, by string) {
		require.Contains(t, config, old)
		config = strings.Replace(config, old, by, 1)
	}
	// The test has no certificate for the proxy's own name.
	replace("443 ssl", "unix:"+socket)
	config = regexp.MustCompile(`(?m)^ *ssl_certificate.*\n`).ReplaceAllString(config, "")
	for i := range 3 {
		replace(fmt.Sprintf("10.0.0.%d:8080", i+1), nodes[i%len(nodes)])
	}
	temporary := ""
	for _, kind := range []string{"client_body", "proxy", "fastcgi", "uwsgi", "scgi"} {
		temporary += fmt.Sprintf("%s_temp_path %s/%s;\n", kind, dir, kind)
	}
	file := filepath.Join(dir, "nginx.conf")
	require.NoError(t, os.WriteFile(file, []byte("daemon off;\nmaster_process off;\npid "+dir+"/pid;\nevents {}\nhttp {\naccess_log off;\n"+temporary+config+"}\n"), 0o600))

	var log clitest.Buffer
	cmd := exec.CommandContext(t.Context(), program, "-p", dir, "-e", "stderr", "-c", file)
	cmd.Stderr = &log
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	require.NoError(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Wait() // t.Context has ended
		if t.Failed() {
			t.Log(log.String())
		}
	})
	connect := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", socket)
	}
	require.Eventually(t, func() bool { // the socket exists before nginx listens there
		conn, err := connect(t.Context(), "", "")
		return err == nil && conn.Close() == nil
	}, time.Minute, 10*time.Millisecond, "nginx: %s", &log)
	transport := &http.Transport{DialContext: connect}
	t.Cleanup(transport.CloseIdleConnections)
	return &http.Client{Transport: transport, Timeout: 10 * time.Second}
}

// On a new cluster, the commands in docs/totals.md, and then those for the invoices in
// docs/billing.md, print the output below them.
func TestCommandsOfTotals(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.SkipShort(t)
	for _, program := range []string{"curl", "jq"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skipf("no %s here, which the document uses", program)
		}
	}
	invoices, _ := partsOfBilling(t)
	text := pageOfManual(t, "totals.md") + invoices
	examples := example.FindAllStringSubmatch(text, -1)
	require.Len(t, examples, strings.Count(text, "```sh"), "each command has its output")

	here := t.TempDir()
	program, err := os.Executable()
	require.NoError(t, err)
	require.NoError(t, os.Mkdir(filepath.Join(here, "bin"), 0o700))
	require.NoError(t, os.Symlink(program, filepath.Join(here, "bin", "oncelog")))
	ports := portsOfNewCluster(t)
	environment := append(os.Environ(), ports.Replace("ONCELOG_TARGETS=http://127.0.0.1:8080"))
	// A reader may follow both guides, so the schema in one must accept the events in the other.
	guide, err := os.ReadFile(repository + "/docs/schemas.md")
	require.NoError(t, err)
	_, schema, _ := strings.Cut(string(guide), "```json\n")
	schema, _, _ = strings.Cut(schema, "```")
	r := do(t, schema, "schema", "set", "usage", "-", "--timeout=1m", ports.Replace("--targets=http://127.0.0.1:8080"))
	require.Equal(t, cli.ExitGood, r.status, r.err)
	require.NotContains(t, r.err, "warning")
	for _, e := range examples {
		requirePrinted(t, here, environment, ports.Replace(e[1]), e[2])
	}
}
