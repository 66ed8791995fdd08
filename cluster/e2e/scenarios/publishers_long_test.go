//go:build long

package scenarios

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/node/security"
)

// publisher returns a command that publishes the lines of its input to a topic, with the script of docs/publish.md.
func publisher(t *testing.T, topic, input string, env ...string) *exec.Cmd {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "bash", "../../../docs/examples/publish.sh", topic)
	cmd.Stdin, cmd.Env = strings.NewReader(input), append(os.Environ(), env...)
	return cmd
}

// accessTo returns the environment variables that let the example programs use a cluster with a
// secret.
func accessTo(t *testing.T, c *cluster.Cluster) []string {
	t.Helper()
	secrets, err := security.Read(rig.Spec(c.Nodes()[0]).Security.SecretFile)
	require.NoError(t, err)
	ca := filepath.Join(t.TempDir(), "ca.crt")
	require.NoError(t, os.WriteFile(ca, secrets.APIAuthorities(), 0o600))
	return []string{"ONCELOG_TARGETS=" + strings.Join(c.Targets(), ","), "ONCELOG_CA_FILE=" + ca, "ONCELOG_TOKEN=" + secrets[0].RootToken()}
}

// What the script publishes must be stored once, even if the leader is killed. If events are
// refused, the script must report them and store the others.
func TestTheShellPublisherOutlivesTheLeader(t *testing.T) {
	t.Parallel()
	const events = 10_000
	type payload struct {
		N    int
		Name string
	}
	var input strings.Builder
	for n := range events {
		fmt.Fprintf(&input, "{\"n\": %d, \"name\": \"Jörg\"}\r\n\r\n", n)
	}
	c := securedProcesses(t)
	env := accessTo(t, c)
	log, err := c.Client()
	require.NoError(t, err)
	defer log.Close()
	stored := func(topic string) map[payload]int {
		t.Helper()
		times := make(map[payload]int)
		for e, err := range log.Events(t.Context(), oncelog.Query{Topics: []string{topic}}, oncelog.Linearizable) {
			require.NoError(t, err)
			var p payload
			require.NoError(t, json.Unmarshal(e.Payload, &p))
			times[p]++
		}
		return times
	}

	var said bytes.Buffer
	cmd := publisher(t, "many", input.String(), env...)
	cmd.Stdout, cmd.Stderr = &said, &said
	require.NoError(t, cmd.Start())
	waiting, cancel := context.WithTimeout(t.Context(), rig.Patience)
	defer cancel()
	for _, err := range log.Follow(waiting, oncelog.Query{Topics: []string{"many"}, Limit: 1}) {
		require.NoError(t, err)
	}
	leader, err := c.Leader(t.Context())
	require.NoError(t, err)
	require.NoError(t, leader.Kill())
	require.NoError(t, cmd.Wait(), "%s", &said)
	require.NoError(t, leader.Start())
	require.NoError(t, c.WaitReady(t.Context()))
	got := stored("many")
	for n := range events {
		require.Equal(t, 1, got[payload{n, "Jörg"}], n)
	}

	out, err := publisher(t, "odd", "{\"n\": 1}\n[]\n{\"n\": 2}", env...).CombinedOutput()
	require.Error(t, err)
	require.Contains(t, string(out), "must be a JSON object")
	require.Equal(t, map[payload]int{{N: 1}: 1, {N: 2}: 1}, stored("odd"))
}

// After a temporary error or a lost connection, the script must send the same events to the next
// node, but not earlier than the response allows. After any other error, it must exit.
func TestTheShellPublisherRetries(t *testing.T) {
	t.Parallel()
	const receipt = `{"status":"stored","topic":"a","event_id":"1","id":1}` + "\n"
	answer := func(status int, text string) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) {
			if status == http.StatusTooManyRequests {
				w.Header().Set("Retry-After", "2")
			}
			w.WriteHeader(status)
			_, _ = io.WriteString(w, text)
		}
	}
	for name, first := range map[string]http.HandlerFunc{
		"401":              answer(401, `{"status":401,"detail":"no token"}`),
		"429":              answer(429, `{"status":429,"detail":"wait"}`),
		"500":              answer(500, `{"status":500}`),
		"502":              answer(502, "<html>\nBad Gateway"),
		"503":              answer(503, `{"status":503}`),
		"504":              answer(504, ""),
		"507":              answer(507, `{"status":507}`),
		"no answer":        func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
		"half an answer":   answer(200, receipt),
		"error at its end": answer(200, receipt+`{"status":"error","line":2,"code":"not_applied","outcome":"not_applied"}`+"\n"),
		"another server":   answer(200, "welcome\nhere\n"),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			type request struct {
				host, body string
				at         time.Time
			}
			requests := make(chan request, 10)
			var asked atomic.Bool
			node := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				body, _ := io.ReadAll(r.Body)
				requests <- request{r.Host, string(body), time.Now()}
				if !asked.Swap(true) {
					first(w, r)
					return
				}
				answer(200, receipt+receipt)(w, r)
			})
			one, two := httptest.NewServer(node), httptest.NewServer(node)
			defer one.Close()
			defer two.Close()
			said, err := publisher(t, "a", "{}\n{}\n", "ONCELOG_TARGETS="+one.URL+","+two.URL).CombinedOutput()
			if name == "401" {
				require.Error(t, err)
				require.Contains(t, string(said), "no token")
				require.Len(t, requests, 1)
				return
			}
			require.NoError(t, err, "%s", said)
			require.Len(t, requests, 2)
			before, after := <-requests, <-requests
			require.Equal(t, before.body, after.body)
			require.NotEqual(t, before.host, after.host)
			if name == "429" {
				require.GreaterOrEqual(t, after.at.Sub(before.at), 2*time.Second)
			}
		})
	}
}

func TestTheShellPublisherReportsARefusalWithoutRetrying(t *testing.T) {
	t.Parallel()
	var requests atomic.Int64
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		requests.Add(1)
		_, _ = io.WriteString(w, `{"status":"refused","topic":"a","event_id":"r1"}`+"\n")
	}))
	defer node.Close()
	said, err := publisher(t, "a", "{}\n", "ONCELOG_TARGETS="+node.URL).CombinedOutput()
	require.Error(t, err)
	require.Contains(t, string(said), `"status":"refused"`)
	require.EqualValues(t, 1, requests.Load())
}
