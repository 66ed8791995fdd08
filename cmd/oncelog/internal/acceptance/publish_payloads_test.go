package acceptance

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
)

// If a person runs the command again, even after a correction, no payload is stored twice.
func TestPublishAFileOfPayloads(t *testing.T) {
	t.Parallel()
	node := startCommand(t, serveArgs(t.TempDir())...)
	target := "--targets=" + node.err.Find(t, `serves (http://[0-9.:]+);`)
	file := filepath.Join(t.TempDir(), "orders.csv")
	saveFinished(t, file, "order_id,total\n17,3\n18,4")
	f := do(t, "", "publish", target, "-t", "order", file)
	require.Equal(t, cli.ExitUsage, f.status)
	require.Contains(t, f.err, "the argument is a payload and not a file; if each line or row of the file is a payload, name the field that identifies it, as in --event-id-from /order_id")

	command := []string{"publish", target, "-t", "order", file, "--event-id-from", "/order_id"}
	for _, says := range []string{"stored 2, duplicates 0, conflicts 0\n", "stored 0, duplicates 2, conflicts 0\n"} {
		f = do(t, "", command...)
		require.Equal(t, cli.ExitGood, f.status, f.err)
		require.Contains(t, f.err, says) // after a word about the wait, if the machine is busy
	}
	require.Regexp(t, `"event_id":"18","timestamp":"[^"]+","source":"[^"]+","payload":{"order_id":"18","total":"4"}`, good(t, "", "events", target, "--output", "json"))

	for says, flags := range map[string][]string{
		"--event-id-from needs --topic":                         {"--event-id-from", "id"},
		"--event-id is for a single event":                      {"--event-id-from", "id", "-t", "a", "--event-id", "1"},
		"--timestamp-from needs --event-id-from":                {"--timestamp-from", "at"},
		"give --timestamp or --timestamp-from":                  {"--event-id-from", "id", "-t", "a", "--timestamp-from", "at", "--timestamp", "1h"},
		`--event-id-from "/a~2": is not a JSON pointer`:         {"--event-id-from", "/a~2", "-t", "a"},
		`--event-id-from "": must be the name`:                  {"--event-id-from", "", "-t", "a"},
		"--event-id-from needs a file, or - for standard input": {"--event-id-from", "id", "-t", "a", `{"id": 8}`},
	} {
		f := do(t, "", append([]string{"publish", target}, flags...)...)
		require.Equal(t, cli.ExitUsage, f.status, says)
		require.Contains(t, f.err, says)
	}
}

func TestPublishDatesAsSpreadsheetsSaveThem(t *testing.T) {
	t.Parallel()
	address, _ := startNode(t)
	file := filepath.Join(t.TempDir(), "orders.csv")
	publish := func(rows string, flags ...string) result {
		saveFinished(t, file, "id;at\n"+rows)
		return do(t, "", append([]string{
			"publish", file, "--targets", address, "-t", "order", "--event-id-from", "id", "--timestamp-from", "at",
		}, flags...)...)
	}
	f := publish("1;02.11.2026\n2;14.11.2026")
	require.Equal(t, cli.ExitGood, f.status, f.err)
	require.Contains(t, f.err, "with the day first")
	require.Contains(t, publish("3;03/04/2026").err, "--date-order")
	require.Equal(t, cli.ExitGood, publish("3;03/04/2026", "--date-order", "mdy").status)
	require.Regexp(t, `(?s)2026-11-02T.*2026-11-14T.*2026-03-04T`, good(t, "", "events", "--targets", address, "--json"))
}
