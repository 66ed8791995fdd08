//go:build long

package packages

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
)

// posters are shell commands that post the file $1 to $2 with the preference $3, and print the response. httpx
// and curl send its length, and the others send chunks.
var posters = map[string]string{
	"curl": `curl -sS --fail -X POST -T "$1" "$2" -H "Prefer: $3" -H 'Content-Type: application/x-ndjson'`,
	"urllib": `"$PYTHON" -c 'import sys, urllib.request as u
headers = {"Prefer": sys.argv[3], "Content-Type": "application/x-ndjson"}
print(u.urlopen(u.Request(sys.argv[2], open(sys.argv[1], "rb"), headers), timeout=60).read().decode())' "$@"`,
	"httpx": `"$PYTHON" -c 'import sys, httpx
headers = {"Prefer": sys.argv[3], "Content-Type": "application/x-ndjson"}
print(httpx.post(sys.argv[2], content=open(sys.argv[1], "rb").read(), headers=headers, timeout=200).text)' "$@"`,
	"fetch": `"$NODE" -e 'const [, file, url, Prefer] = process.argv, headers = { Prefer, "Content-Type": "application/x-ndjson" };
fetch(url, { method: "POST", body: fs.createReadStream(file), duplex: "half", headers }).then((r) => r.text()).then(console.log)' "$@"`,
}

func postFile(t *testing.T, sender, file, url, preference string) string {
	t.Helper()
	if command, ok := posters[sender]; ok {
		env := environment("PYTHON="+program(t, "python"), "NODE="+program(t, "node"))
		return run(t, "", env, "sh", "-c", "exec "+command, sender, file, url, preference)
	}
	body, err := os.Open(file) // The request closes it.
	require.NoError(t, err)
	r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, url, body)
	require.NoError(t, err)
	r.Header = http.Header{"Prefer": {preference}, "Content-Type": {"application/x-ndjson"}}
	res, err := http.DefaultClient.Do(r)
	require.NoError(t, err)
	defer func() { _ = res.Body.Close() }()
	response, err := io.ReadAll(res.Body)
	require.NoError(t, err)
	return string(response)
}

// manualsNginx returns the manual's settings for large files, without TLS.
func manualsNginx(t *testing.T, dir, addr, node string) string {
	t.Helper()
	config := document(t, "cluster/deploy/proxies/nginx.conf")
	config = regexp.MustCompile(`(?m)^ *(proxy_)?ssl_.*\n`).ReplaceAllString(config, "")
	config = regexp.MustCompile(`10\.0\.0\.\d:8080`).ReplaceAllString(config, node)
	config = strings.NewReplacer("https:", "http:", "443 ssl", addr, "/log/", "/", "size 32m", "size 0").Replace(config)
	for _, kind := range []string{"client_body", "proxy", "fastcgi", "uwsgi", "scgi"} {
		config += text("%s_temp_path %s/%[1]s;\n", kind, dir)
	}
	return text("daemon off; master_process off; pid %s/pid; events {} http { access_log off; %s }", dir, config)
}

// startProxy returns the address at which a proxy serves a node.
func startProxy(t *testing.T, name, node string) string {
	t.Helper()
	if name == "direct" {
		return node
	}
	path, err := exec.LookPath(name)
	if err != nil {
		path, err = exec.LookPath("/usr/sbin/" + name)
	}
	skipUnless(t, err)
	free, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	require.NoError(t, err)
	addr, dir := free.Addr().String(), t.TempDir()
	args := map[string][]string{
		"nginx": {"-p", dir, "-e", "stderr", "-c", writeFile(t, manualsNginx(t, dir, addr, node))},
		"haproxy": {"-f", writeFile(t, text("listen log\n mode http\n timeout connect 5s\n timeout client 50s\n"+
			" timeout server 50s\n bind %s\n server n1 %s\n", addr, node))},
		"caddy": {"run", "--adapter", "caddyfile", "--config", writeFile(t,
			text("{\n admin off\n}\nhttp://%s {\n bind 127.0.0.1\n reverse_proxy %s\n}\n", addr, node))},
	}
	cmd := exec.CommandContext(t.Context(), path, args[name]...)
	cmd.Env = []string{"HOME=" + dir}
	require.NoError(t, free.Close())
	require.NoError(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() })
	require.Eventually(t, func() bool {
		conn, err := new(net.Dialer).DialContext(t.Context(), "tcp", addr)
		return err == nil && conn.Close() == nil
	}, patience, 20*time.Millisecond)
	return addr
}

func requireFileIsStored(t *testing.T, n nodes, sender, addr string, lines int) {
	t.Helper()
	before, err := n.log.Stats(t.Context(), oncelog.Linearizable)
	require.NoError(t, err)
	var events bytes.Buffer
	for i := range uint64(lines) {
		fmt.Fprintf(&events, `{"topic":"file","event_id":"%036d","timestamp":"2026-01-01T00:00:00Z","source":"shop",`+
			`"payload":{"customer":"acme"}}`+"\n", before.Unique+i)
	}
	file, url := filepath.Join(t.TempDir(), "events.ndjson"), "http://"+addr+"/publish/batch"
	require.NoError(t, os.WriteFile(file, events.Bytes(), 0o600))
	if lines > oncelog.MaxBatchEvents {
		require.Contains(t, postFile(t, sender, file, url, "return=summary"), text(`"stored":%d,`, lines))
	} else {
		require.Equal(t, lines, strings.Count(postFile(t, sender, file, url, "return=minimal"), `"stored"`))
	}
	after, err := n.log.Stats(t.Context(), oncelog.Linearizable)
	require.NoError(t, err)
	require.Equal(t, before.Unique+uint64(lines), after.Unique)
}

// "make uploads" runs all combinations.
func TestOrdinaryClientsPostFiles(t *testing.T) {
	proxies, senders, sizes := []string{"direct", "nginx"}, []string{"urllib"}, []int{90_000}
	if os.Getenv("ONCELOG_UPLOADS") == "all" {
		proxies = append(proxies, "haproxy", "caddy")
		senders = append(senders, "curl", "httpx", "fetch", "Go")
		sizes = append(sizes, 1_000_000)
	}
	for _, proxy := range proxies {
		t.Run(proxy, func(t *testing.T) {
			n := ownNodes(t, cluster.Options{Nodes: 1})
			addr := startProxy(t, proxy, n.Nodes()[0].Addresses().HTTP)
			for _, lines := range sizes {
				for _, sender := range senders {
					t.Run(text("%s-%d", sender, lines), func(t *testing.T) { requireFileIsStored(t, n, sender, addr, lines) })
				}
			}
		})
	}
}
