package acceptance

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
)

// commandsAtNewNode starts a node, and returns a function that runs a command there. That function checks the
// exit status and that each of the parts is printed, and returns the output.
func commandsAtNewNode(t *testing.T) func(line string, status int, parts ...string) string {
	node := startCommand(t, serveArgs(t.TempDir())...)
	target := "--targets=" + node.err.Find(t, `n1 serves (http://[0-9.:]+);`)
	return func(line string, status int, parts ...string) string {
		t.Helper()
		got := do(t, "", append(strings.Fields(line), target)...)
		require.Equal(t, status, got.status, "%s: %s", line, got.err)
		for _, part := range parts {
			require.Contains(t, got.out+got.err, part, line)
		}
		return got.out
	}
}

func TestHoldCommands(t *testing.T) {
	t.Parallel()
	want := commandsAtNewNode(t)
	const hold, estimate = "hold -t usage --limit tokens=5000 ", ` {"customer":"acme","tokens":4000}`
	want("meter create tokens -t usage --sum tokens --by customer", cli.ExitGood)
	var first struct{ Status, Holder, Timestamp string }
	require.NoError(t, json.Unmarshal([]byte(want(hold+"--event-id r7 --json"+estimate, cli.ExitGood)), &first))
	require.Equal(t, "held", first.Status)
	want(hold+"--event-id r7 --ttl 1h --holder "+first.Holder+" --timestamp "+first.Timestamp+estimate, cli.ExitGood,
		first.Holder, first.Timestamp, "tokens=1000")
	want(hold+"--event-id r7"+estimate, cli.ExitFailed, "another holder has this key")
	want(hold+"--event-id r8 --json"+estimate, cli.ExitFailed, `"code":"over_limit"`, "with 1000 left")
	want("meter show tokens --held --empty --where customer=acme", cli.ExitGood,
		"customer  count  sum(tokens)  held(tokens)\nacme          0            0         4,000\n")

	want("release -t usage --event-id r7 --holder "+first.Holder, cli.ExitGood, "no longer holds usage/r7")
	want(hold+"--event-id r8"+estimate, cli.ExitGood)
	want(`publish -t usage --event-id r8 {"customer":"acme","tokens":1200}`, cli.ExitGood, "stored")
	want(hold+"--event-id r8"+estimate, cli.ExitFailed, "already stored at position 1")
	want("meter show tokens --held --output csv", cli.ExitGood, "acme,1,1200,0\n")

	want("meter create daily -t call --window day", cli.ExitGood)
	const call = "hold -t call --timestamp 2026-12-01T09:00Z --limit daily=1 {} --event-id "
	want(call+"c1", cli.ExitGood, "daily=2026-12-02T00:00:00Z")
	want(call+"c2", cli.ExitFailed, "retry at 2026-12-02T00:00:00Z")

	want("hold -t usage"+estimate, cli.ExitUsage, "--limit")
	want(hold, cli.ExitUsage, "needs a payload")
	want(hold+"--ttl 25h"+estimate, cli.ExitUsage, "24 hours")
	want("release -t usage --event-id r7", cli.ExitUsage, "--holder")
}
