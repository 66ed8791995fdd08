//go:build long

package scenarios

import (
	"bufio"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/client"
)

// chargers call the function charge of the example programs with the event in their argument, and print
// the outcome. They time out after the first attempt.
var chargers = map[string][]string{
	"node": {"--input-type=module", "--eval", `import { charge, Timeout } from "./testdata/copied/publish.mjs";
await charge(JSON.parse(process.argv[1]), "tokens", { giveUpAfter: 0 }).then(
	(fits) => console.log(fits ? "serve" : "deny"), (error) => console.log(error instanceof Timeout ? "timeout" : error));`},
	"python3": {"-Bc", `import json, sys
sys.path.insert(0, "testdata/copied")
import publish
try:
	print("serve" if publish.charge(json.loads(sys.argv[1]), "tokens", 0) else "deny")
except TimeoutError:
	print("timeout")`},
}

// exampleCommand returns a command, or skips the test if the program isn't installed.
func exampleCommand(t *testing.T, env []string, program string, args ...string) *exec.Cmd {
	t.Helper()
	if _, err := exec.LookPath(program); err != nil {
		t.Skipf("no %s here", program)
	}
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Env = append(os.Environ(), env...)
	return cmd
}

// spendAllowances uses testdata/copied/usage.py as its customers would.
func spendAllowances(t *testing.T, log *client.Client, env []string) {
	_, err := log.CreateMeter(t.Context(), oncelog.Meter{
		Name: "tokens", Topics: oncelog.TopicPatterns{"usage"}, Sum: "tokens", By: []string{"customer"}, Window: "month",
	})
	require.NoError(t, err)
	_, err = log.AwaitMeter(t.Context(), "tokens", nil)
	require.NoError(t, err)

	const file = "testdata/copied/usage.py"
	service := exampleCommand(t, env, "python3", "-B", file, "0")
	service.Stderr = t.Output()
	said, err := service.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, service.Start())
	t.Cleanup(func() { _ = service.Wait() }) // The end of the test kills it.
	address, err := bufio.NewReader(said).ReadString('\n')
	require.NoError(t, err)

	for _, c := range []struct{ method, customer, body, want string }{
		{"GET", "acme", "", "200 You have used 0 of 10 tokens this month."},
		{"POST", "acme", "a b c d e f g", "200 A B C D E F G"},
		{"POST", "acme", "a b c d", "402 This request exceeds your monthly allowance."},
		{"POST", "globex", "a b c d", "200 A B C D"},
		{"POST", "acme", "a b c", "200 A B C"},
		{"GET", "acme", "", "200 You have used 10 of 10 tokens this month."},
	} {
		url := strings.TrimSpace(address) + "/" + c.customer
		request, err := http.NewRequestWithContext(t.Context(), c.method, url, strings.NewReader(c.body))
		require.NoError(t, err)
		response, err := http.DefaultClient.Do(request)
		require.NoError(t, err)
		text, err := io.ReadAll(response.Body)
		require.NoError(t, err)
		require.NoError(t, response.Body.Close())
		require.Equal(t, c.want+"\n", fmt.Sprintf("%d %s", response.StatusCode, text))
	}
}

// scriptedNode responds to each request with the next of the statuses, where "" means no response. It
// returns the variable that leads to it, and the requests' bodies.
func scriptedNode(t *testing.T, statuses ...string) (env string, bodies chan string) {
	t.Helper()
	bodies = make(chan string, len(statuses))
	var asked atomic.Int64
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		i := int(asked.Add(1)) - 1
		if i >= len(statuses) {
			t.Error("there are more requests than expected")
			w.WriteHeader(http.StatusBadRequest)
			return
		}
		body, _ := io.ReadAll(r.Body)
		if bodies <- string(body); statuses[i] == "" {
			panic(http.ErrAbortHandler)
		}
		_, _ = fmt.Fprintf(w, `{"status":%q,"topic":"a","event_id":"r1"}`+"\n", statuses[i])
	}))
	t.Cleanup(node.Close)
	return "ONCELOG_TARGETS=" + node.URL, bodies
}

func TestPublishersReportARefusalWithoutRetrying(t *testing.T) {
	t.Parallel()
	for program := range publishers {
		t.Run(program, func(t *testing.T) {
			t.Parallel()
			env, _ := scriptedNode(t, "refused")
			said, err := publisher(t, program, "a", "{}\n", env).CombinedOutput()
			require.Error(t, err)
			require.Regexp(t, `OverLimit|"status":"refused"`, string(said))
		})
	}
}

// A request that was denied for lack of a response must cost nothing in the end.
func TestPublishersCharge(t *testing.T) {
	t.Parallel()
	const (
		common = `"topic":"a","timestamp":1,"source":"api",`
		event  = `{` + common + `"event_id":"r1","payload":{"customer":"acme","tokens":7},"limits":{"tokens":10}}`
		refund = `{` + common + `"event_id":"r1/refund","payload":{"customer":"acme","tokens":-7},"limits":{}}`
	)
	for name, c := range map[string]struct {
		statuses, sent []string
		outcome        string
	}{
		"stored":        {[]string{"stored"}, []string{event}, "serve"},
		"refused":       {[]string{"refused"}, []string{event}, "deny"},
		"refused later": {[]string{"", "refused"}, []string{event, event}, "timeout"},
		"stored later":  {[]string{"", "duplicate", "", "stored"}, []string{event, event, refund, refund}, "timeout"},
	} {
		for program, args := range chargers {
			t.Run(program+" "+name, func(t *testing.T) {
				t.Parallel()
				env, bodies := scriptedNode(t, c.statuses...)
				said, err := exampleCommand(t, []string{env}, program, append(args, event)...).CombinedOutput()
				require.NoError(t, err, "%s", said)
				require.Equal(t, c.outcome+"\n", string(said))
				require.Len(t, bodies, len(c.sent))
				for _, want := range c.sent {
					require.JSONEq(t, want, <-bodies)
				}
			})
		}
	}
}
