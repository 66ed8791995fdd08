//go:build long

package scenarios

import (
	"context"
	"fmt"
	"net"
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
)

// nginxFor starts nginx in front of a cluster, as docs/operations.md configures it, and a second
// one that keeps its connections to the nodes open. It returns a transport for each, or nil if
// nginx isn't installed.
func nginxFor(t *testing.T, c *cluster.Cluster) []*http.Transport {
	t.Helper()
	program := ""
	for _, name := range []string{"nginx", "/usr/sbin/nginx"} {
		if path, err := exec.LookPath(name); err == nil {
			program = path
		}
	}
	if program == "" {
		t.Log("no nginx here, so no client uses it")
		return nil
	}
	text, err := os.ReadFile("../../docs/operations.md")
	require.NoError(t, err)
	config := regexp.MustCompile("(?s)```nginx\n(.*?)```").FindStringSubmatch(string(text))[1]
	config = regexp.MustCompile(`(?m)^ *(proxy_)?ssl_.*\n`).ReplaceAllString(config, "")
	config = strings.Replace(config, "proxy_pass https:", "proxy_pass http:", 1)
	for i, n := range c.Nodes() {
		config = strings.Replace(config, fmt.Sprintf("10.0.0.%d:8080", i+1), n.Addresses().HTTP, 1)
	}
	keeping := regexp.MustCompile(`(?s)(upstream oncelog .*?)}`).ReplaceAllString(config, "${1}keepalive 16;\n}")
	keeping = strings.Replace(keeping, "proxy_http_version", `proxy_set_header Connection ""; proxy_http_version`, 1)
	return []*http.Transport{startNginx(t, program, config), startNginx(t, program, keeping)}
}

// startNginx starts nginx with the given configuration, and returns a transport that connects to
// it.
func startNginx(t *testing.T, program, config string) *http.Transport {
	t.Helper()
	dir := t.TempDir()
	socket, file := filepath.Join(dir, "socket"), filepath.Join(dir, "nginx.conf")
	config = strings.Replace(config, "listen 443 ssl", "listen unix:"+socket, 1)
	require.Contains(t, config, socket)
	for _, kind := range []string{"client_body", "proxy", "fastcgi", "uwsgi", "scgi"} {
		config = fmt.Sprintf("%s_temp_path %s/%s;\n%s", kind, dir, kind, config)
	}
	config = fmt.Sprintf("daemon off;\nmaster_process off;\npid %s/pid;\nevents {}\nerror_log stderr crit;\nhttp {\naccess_log off;\n%s}\n", dir, config)
	require.NoError(t, os.WriteFile(file, []byte(config), 0o600))
	log, err := os.Create(filepath.Join(dir, "log"))
	require.NoError(t, err)
	cmd := exec.CommandContext(t.Context(), program, "-p", dir, "-e", "stderr", "-c", file)
	cmd.Stderr, cmd.Cancel = log, func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	require.NoError(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Wait() // t.Context has ended
		if text, _ := os.ReadFile(log.Name()); t.Failed() {
			t.Logf("nginx: %s", text)
		}
		_ = log.Close()
	})
	connect := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", socket)
	}
	require.Eventually(t, func() bool { // the socket exists before nginx listens there
		conn, err := connect(t.Context(), "", "")
		return err == nil && conn.Close() == nil
	}, time.Minute, 10*time.Millisecond)
	return &http.Transport{DialContext: connect}
}
