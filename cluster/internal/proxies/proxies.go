// Package proxies starts reverse proxies in front of a test's nodes, with the configurations in cluster/deploy/proxies.
//
// A proxy verifies the nodes' certificates as the manual says, so the cluster needs a secret. Only nginx also works
// without one. Toward its clients, a proxy speaks plain HTTP on loopback, because a test has no certificate
// for the proxy's own name.
package proxies

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
	"github.com/oncelog/oncelog/node/security"
)

// Proxy is one of the proxies in the manual.
type Proxy struct {
	// Name is the name of the program.
	Name string
	// file is the name of the configuration in cluster/deploy/proxies.
	file string
	// path is where the configuration serves the API.
	path string
	// localize turns the configuration into a whole file for a proxy that listens on addr, and only writes to dir.
	localize func(t *testing.T, config, addr, dir string) string
	// args come before the name of that file.
	args []string
}

// The proxies in the manual.
var (
	Nginx   = Proxy{"nginx", "nginx.conf", "/log", localNginx, []string{"-p", ".", "-e", "stderr", "-c"}}
	HAProxy = Proxy{"haproxy", "haproxy.cfg", "", localHAProxy, []string{"-db", "-f"}}
	Caddy   = Proxy{"caddy", "Caddyfile", "", localCaddy, []string{"run", "--adapter", "caddyfile", "--config"}}
)

func localNginx(t *testing.T, config, addr, dir string) string {
	t.Helper()
	config = replace(t, config, "443 ssl", addr)
	config = regexp.MustCompile(`(?m)^ *ssl_certificate.*\n`).ReplaceAllString(config, "")
	for _, kind := range []string{"client_body", "proxy", "fastcgi", "uwsgi", "scgi"} {
		config += fmt.Sprintf("%s_temp_path %s/%[1]s;\n", kind, dir)
	}
	return fmt.Sprintf("daemon off; master_process off; pid %s/pid; error_log stderr; events {}\n"+
		"http { access_log off; %s }", dir, config)
}

func localHAProxy(t *testing.T, config, addr, _ string) string {
	t.Helper()
	return "global\n    maxconn 500\n" + replace(t, config, ":443 ssl crt /etc/haproxy/example.com.pem", addr)
}

// CaddyBuffers is the directive that makes Caddy receive a whole body first.
const CaddyBuffers = "request_buffers unlimited"

func localCaddy(t *testing.T, config, addr, _ string) string {
	t.Helper()
	version, err := exec.CommandContext(t.Context(), "caddy", "version").Output()
	require.NoError(t, err)
	if strings.HasPrefix(strings.TrimPrefix(string(version), "v"), "2.6.") {
		config = strings.Replace(config, CaddyBuffers, block(t, "write `(.*)` instead of `"+CaddyBuffers), 1)
	}
	return "{\nadmin off\nauto_https off\n}\n" + replace(t, config, "example.com {", "http://"+addr+" {\nbind 127.0.0.1")
}

// Without returns the proxy without a directive of its configuration.
func (p Proxy) Without(directive string) Proxy { return p.With(directive, "") }

// With returns the proxy with a text of its configuration replaced.
func (p Proxy) With(old, by string) Proxy {
	localize := p.localize
	p.localize = func(t *testing.T, config, addr, dir string) string {
		t.Helper()
		return localize(t, replace(t, config, old, by), addr, dir)
	}
	return p
}

// Program returns the path of the proxy's program, or an error if it isn't installed.
func (p Proxy) Program() (string, error) {
	if path, err := exec.LookPath(p.Name); err == nil {
		return path, nil
	}
	return exec.LookPath("/usr/sbin/" + p.Name)
}

// Start runs the proxy in front of a cluster until the test ends, and returns the URL of the API there.
// If the program is missing, it skips the test, or fails it in CI.
func (p Proxy) Start(t *testing.T, c *cluster.Cluster) string {
	t.Helper()
	program, err := p.Program()
	if err != nil {
		require.Empty(t, os.Getenv("CI"), "needs %s, which .ci/install installs", p.Name)
		t.Skipf("needs %s, which .ci/install installs", p.Name)
	}
	addr, dir := freeAddr(t), t.TempDir()
	file := write(t, dir, "config", p.localize(t, p.configFor(t, c, dir), addr, dir))
	output, err := os.Create(filepath.Join(dir, "output"))
	require.NoError(t, err)

	cmd := exec.CommandContext(t.Context(), program, append(p.args, file)...)
	cmd.Dir, cmd.Env = dir, []string{"HOME=" + dir}
	cmd.Stdout, cmd.Stderr = output, output
	require.NoError(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Wait() // t.Context has ended, which kills the proxy
		_ = output.Close()
		if text, _ := os.ReadFile(output.Name()); t.Failed() {
			t.Logf("%s: %s", p.Name, text[max(0, len(text)-4000):])
		}
	})
	url := "http://" + addr + p.path
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url+"/livez", http.NoBody)
	require.NoError(t, err)
	require.Eventually(t, func() bool {
		res, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(r)
		return err == nil && res.Body.Close() == nil && res.StatusCode == http.StatusOK
	}, rig.Patience, 20*time.Millisecond)
	return url
}

// freeAddr returns a loopback address that nobody uses. It doesn't listen there, because a process that another test
// is starting would inherit that socket for a moment, and take the proxy's place.
func freeAddr(t *testing.T) string {
	t.Helper()
	socket, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0)
	require.NoError(t, err)
	defer func() { _ = syscall.Close(socket) }()
	syscall.CloseOnExec(socket)
	require.NoError(t, syscall.SetsockoptInt(socket, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1))
	require.NoError(t, syscall.Bind(socket, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}))
	bound, err := syscall.Getsockname(socket)
	require.NoError(t, err)
	return fmt.Sprintf("127.0.0.1:%d", bound.(*syscall.SockaddrInet4).Port)
}

// configFor returns the proxy's configuration with the addresses and the certificate of a cluster.
func (p Proxy) configFor(t *testing.T, c *cluster.Cluster, dir string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(nodetest.Root(t), "cluster", "deploy", "proxies", p.file))
	require.NoError(t, err)
	config, nodes := string(text), c.Nodes()
	for i := range 3 {
		config = replace(t, config, fmt.Sprintf("10.0.0.%d:8080", i+1), nodes[i%len(nodes)].Addresses().HTTP)
	}
	require.NotContains(t, config, "10.0.0.")
	if rig.Spec(nodes[0]).Security.SecretFile == "" {
		config = regexp.MustCompile(`(?m)^ *proxy_ssl_.*\n`).ReplaceAllString(config, "")
		return replace(t, config, "proxy_pass https:", "proxy_pass http:")
	}
	authority := write(t, dir, "ca.crt", string(Secrets(t, c).APIAuthorities()))
	return replace(t, config, "/etc/"+p.Name+"/oncelog-ca.crt", authority)
}

// NodeSettings returns a file with the settings that the manual gives to nodes behind HAProxy or Caddy.
func NodeSettings(t *testing.T) string {
	t.Helper()
	return write(t, t.TempDir(), "oncelog.toml", block(t, "(?s)## Behind HAProxy or Caddy.*?```toml\n(.*?)```"))
}

// StartNodes runs a cluster with a secret until the test ends.
func StartNodes(t *testing.T, program string, o cluster.Options) *cluster.Cluster {
	t.Helper()
	o.SecretFile = filepath.Join(t.TempDir(), "cluster.secret")
	_, err := security.Create(o.SecretFile)
	require.NoError(t, err)
	return rig.Start(t, program, o)
}

// Secrets returns the secrets of a cluster from [StartNodes].
func Secrets(t *testing.T, c *cluster.Cluster) security.Secrets {
	t.Helper()
	secrets, err := security.Read(rig.Spec(c.Nodes()[0]).Security.SecretFile)
	require.NoError(t, err)
	return secrets
}

// block returns the group of a pattern in the manual.
func block(t *testing.T, pattern string) string {
	t.Helper()
	manual, err := os.ReadFile(filepath.Join(nodetest.Root(t), "docs", "operations.md"))
	require.NoError(t, err)
	found := regexp.MustCompile(pattern).FindSubmatch(manual)
	require.NotNil(t, found, pattern)
	return string(found[1])
}

func replace(t *testing.T, config, old, by string) string {
	t.Helper()
	require.Contains(t, config, old)
	return strings.Replace(config, old, by, 1)
}

func write(t *testing.T, dir, name, text string) (path string) {
	t.Helper()
	path = filepath.Join(dir, name)
	require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}
