//go:build long

package packages

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster"
)

// script returns the command for a function of testdata/services.py or services.mjs.
func script(t *testing.T, language string, args ...string) []string {
	t.Helper()
	file := map[string]string{"python": "testdata/services.py", "node": "testdata/services.mjs"}[language]
	return append([]string{program(t, language), file}, args...)
}

// post sends JSON, and requires a 200.
func post(t *testing.T, url, body string) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, url, strings.NewReader(body))
	require.NoError(t, err)
	r.Header.Set("Content-Type", "application/json")
	response, err := (&http.Client{Timeout: patience}).Do(r)
	require.NoError(t, err)
	defer func() { _ = response.Body.Close() }()
	answer, _ := io.ReadAll(response.Body)
	require.Equal(t, http.StatusOK, response.StatusCode, "%s", answer)
}

// The timeout is generous for busy machines. With a connection for each call, the files would run out anyway.
func TestABurstOfCalls(t *testing.T) {
	n := ownNodes(t, cluster.Options{Nodes: 1})
	for _, language := range []string{"python", "node"} {
		f := newFront(t, n.Targets())
		burst := func(args ...string) string {
			command := slices.Concat([]string{"sh", "-c", `ulimit -n 256 && exec "$@"`, "sh"}, script(t, language, "burst"), args)
			out := run(t, "", environment("ONCELOG_TARGETS="+f.targets[0]), command...)
			t.Logf("%s, with %d connections so far:\n%s", language, f.connections.Load(), out)
			return out
		}
		require.Regexp(t, `^publish ok=9999 Invalid=1 .*\nhold ok=9999 Invalid=1 .*\nread ok=599 Invalid=1 .*\n$`,
			burst("60", "publish=10000", "hold=10000", "read=600"))
		require.Less(t, len(f.attempts("POST")), 1000)

		// If each call's timeout only began with its turn, the reads would take ten minutes.
		f.set(freeze)
		require.Regexp(t, `^publish .* Unavailable=10000 .*\nread .* Unavailable=10000 .*\n$`, burst("1", "publish=10000", "read=10000"))
	}
	require.Len(t, n.events(t, "usage"), 4*9999)
}

func TestAfterSIGTERMEachSettlementIsStoredOrLogged(t *testing.T) {
	t.Parallel()
	const underLoad = 100
	n := ownNodes(t, cluster.Options{Nodes: 1})
	for name, args := range map[string][]string{
		"AsyncClient": {"python", "tasks"}, "Client": {"python", "threads"},
		"TypeScript": {"node", "tasks"}, "TypeScript with close": {"node", "tasks", "closes"},
	} {
		t.Run(name, func(t *testing.T) {
			closes := slices.Contains(args, "closes")
			f, command := newFront(t, n.Targets()), script(t, args[0], args[1:]...)
			f.set(when(isPublish, delay(20*time.Millisecond)))
			var logged strings.Builder
			cmd := exec.CommandContext(t.Context(), command[0], command[1:]...)
			cmd.Env, cmd.Stderr = environment("ONCELOG_TARGETS="+f.targets[0]), &logged
			out, err := cmd.StdoutPipe()
			require.NoError(t, err)
			require.NoError(t, cmd.Start())
			var begun []string
			for lines := bufio.NewScanner(out); lines.Scan(); {
				if begun = append(begun, strings.TrimPrefix(lines.Text(), "begun ")); len(begun) == underLoad {
					require.NoError(t, cmd.Process.Signal(syscall.SIGTERM))
				}
			}
			require.NoError(t, cmd.Wait(), logged.String())
			require.GreaterOrEqual(t, len(begun), underLoad)

			resent := 0
			for line := range strings.Lines(logged.String()) {
				if _, event, found := strings.Cut(line, "send this event again: "); found {
					post(t, n.Targets()[0]+"/publish", event)
					resent++
				}
			}
			t.Logf("%d settlements begun, %d logged", len(begun), resent)
			require.False(t, closes && resent > 0, "close waits for all")
			var stored []string
			for _, record := range n.events(t, "usage") {
				stored = append(stored, record.EventID)
			}
			require.Subset(t, stored, begun, logged.String())
		})
	}
}

func TestCommonServersWithTLS(t *testing.T) {
	t.Parallel()
	python := program(t, "python")
	skipUnless(t, canImport(t, python, "gunicorn", "gevent"))
	n, variables := securedNodes(t)
	env := environment()
	for name, value := range variables {
		env = append(env, text("%s=%s", name, value))
	}
	run(t, "", env, script(t, "python", "busy_threads")...)

	for _, flags := range [][]string{{"--preload"}, nil} {
		listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
		require.NoError(t, err)
		socket, err := listener.File()
		require.NoError(t, err)
		args := strings.Fields("-m gunicorn wsgi:app --worker-class gevent --bind fd://3 --timeout 0 --log-level warning")
		cmd := exec.CommandContext(t.Context(), python, append(args, flags...)...)
		cmd.Dir, cmd.Env, cmd.Stderr, cmd.ExtraFiles = "testdata", env, t.Output(), []*os.File{socket}
		cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGQUIT) } // which ends the worker too
		require.NoError(t, cmd.Start())
		t.Cleanup(func() { _ = cmd.Wait() })
		_, _ = socket.Close(), listener.Close()
		post(t, "http://"+listener.Addr().String(), "")
	}
	require.Len(t, n.events(t, "usage"), 40)
}
