package acceptance

import (
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/command"
)

func TestPublishALogFileAgain(t *testing.T) {
	t.Parallel()
	url, _ := startNode(t)
	publish := []string{"publish", "--topic", "nginx", "--lines", "--source", "web1", "-", "--targets", url}
	const file = "GET /\nGET /\n\n{\"status\": 500}\n"
	require.Equal(t, "stored 3, duplicates 0, conflicts 0\n", do(t, file, publish...).err)

	grown := file + strings.Repeat("x", oncelog.MaxPayloadBytes) + "\nGET /\n"
	f := do(t, grown, publish...)
	require.Equal(t, cli.ExitFailed, f.status)
	require.Equal(t, "skipped line 5: is too long for a payload, which can have 1 MiB\n"+
		"stored 1, duplicates 3, conflicts 0, skipped 1\noncelog: skipped 1 invalid line\n", f.err)
	require.Equal(t, 3, strings.Count(good(t, "", "events", "--json", "--targets", url), `"payload":{"message":"GET /"}`))

	f = do(t, file, "publish", "--lines", "--targets", url)
	require.Equal(t, cli.ExitUsage, f.status)
	require.Contains(t, f.err, "--lines needs --topic")
	f = do(t, file, "publish", "--lines", "--source", "web1", "--topic", "a\tb", "--targets", url)
	require.Equal(t, cli.ExitUsage, f.status)
	require.Contains(t, f.err, "control character")
}

// The output of a running program never ends.
func TestLinesArePublishedAsTheyArrive(t *testing.T) {
	t.Parallel()
	url, _ := startNode(t)
	pipe, tail := io.Pipe()
	ended := make(chan int)
	go func() {
		ended <- command.Run(t.Context(), []string{"publish", "--topic", "nginx", "--lines", "--source", "web1", "--targets", url}, pipe, io.Discard, io.Discard)
	}()
	for _, line := range []string{"first", "second"} {
		_, err := io.WriteString(tail, line+"\n")
		require.NoError(t, err)
		await(t, cli.ExitGood, line, "events", "--targets", url)
	}
	require.NoError(t, tail.Close())
	require.Equal(t, cli.ExitGood, <-ended)
}

// A container has a new host name in each run, which would give each line a new id.
func TestALogFileNeedsASource(t *testing.T) {
	t.Parallel()
	url, _ := startNode(t)
	l := loader{t, url, "nginx"}
	r := l.pipe("same\n", "--lines")
	require.Equal(t, cli.ExitUsage, r.status)
	require.Contains(t, r.err, `--source "$(hostname)"`)
	require.Contains(t, l.loads("same\n", "--lines --source web1"), `"event_id":"467b7101f8ae884828877c9d32cc5a2c"`)
}
