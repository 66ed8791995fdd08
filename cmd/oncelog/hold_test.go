package main

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// commandsAtNewNode starts a node, and returns a function that runs a command there. That function checks the
// exit status and that each of the parts is printed, and returns the output.
func commandsAtNewNode(t *testing.T) func(line string, status int, parts ...string) string {
	node := startCommand(t, serveArgs(t.TempDir())...)
	target := "--targets=" + node.err.find(t, `n1 serves (http://[0-9.:]+);`)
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
	want("meter create tokens -t usage --sum tokens --by customer", exitGood)
	var first struct{ Status, Holder, Timestamp string }
	require.NoError(t, json.Unmarshal([]byte(want(hold+"--event-id r7 --json"+estimate, exitGood)), &first))
	require.Equal(t, "held", first.Status)
	want(hold+"--event-id r7 --ttl 1h --holder "+first.Holder+" --timestamp "+first.Timestamp+estimate, exitGood,
		first.Holder, first.Timestamp, "tokens=1000")
	want(hold+"--event-id r7"+estimate, exitFailed, "another holder has this key")
	want(hold+"--event-id r8 --json"+estimate, exitFailed, `"code":"over_limit"`, "with 1000 left")
	want("meter show tokens --held --empty --where customer=acme", exitGood,
		"customer  count  sum(tokens)  held(tokens)\nacme          0            0         4,000\n")

	want("release -t usage --event-id r7 --holder "+first.Holder, exitGood, "no longer holds usage/r7")
	want(hold+"--event-id r8"+estimate, exitGood)
	want(`publish -t usage --event-id r8 {"customer":"acme","tokens":1200}`, exitGood, "stored")
	want(hold+"--event-id r8"+estimate, exitFailed, "already stored at position 1")
	want("meter show tokens --held --output csv", exitGood, "acme,1,1200,0\n")

	want("hold -t usage"+estimate, exitUsage, "--limit")
	want(hold, exitUsage, "needs a payload")
	want(hold+"--ttl 25h"+estimate, exitUsage, "24 hours")
	want("release -t usage --event-id r7", exitUsage, "--holder")
}
