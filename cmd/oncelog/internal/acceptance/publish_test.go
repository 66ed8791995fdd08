package acceptance

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/command"
)

func TestPublishOneEvent(t *testing.T) {
	t.Parallel()
	node := startCommand(t, append(serveArgs(t.TempDir()), "--log-format", "json")...)
	target := "--targets=" + node.err.Find(t, `"api":"(http://[0-9.:]+)"`)
	require.Regexp(t, `1  stored  order  [0-9a-f-]{36}`, good(t, "", "publish", target, "--topic", "order", `{"total": 3}`))
	one := []string{"publish", target, "--topic", "order", "--event-id", "7", "--source", "me", "--timestamp", "2026-01-01T00:00:00Z", `{"total": 4}`}
	require.Regexp(t, `2  stored  order  7`, good(t, "", one...))
	require.Regexp(t, `2  duplicate  order  7`, good(t, "", one...))
	require.Contains(t, do(t, "", "publish", target, `{"total": 3}`).err, `an event needs its topic too: --topic TOPIC '{"total": 3}'`)
	events := good(t, "", "events", target, "--output", "json")
	require.Contains(t, events, `"event_id":"7","timestamp":"2026-01-01T00:00:00Z","source":"me","payload":{"total":4}`)
	require.Regexp(t, `order +2 +2 +2 +\d+ +1\n`, good(t, "", "topics", target))

	require.Regexp(t, `3  stored  order  8`, good(t, "{\n  \"total\": 5\n}\n", "publish", target, "--topic", "order", "--event-id", "8", "-"))
	require.Contains(t, good(t, "", "events", target, "--output", "json"), `"event_id":"8",`)
	f := do(t, "{}\n{}", "publish", target, "--topic", "order", "-")
	require.Equal(t, cli.ExitUsage, f.status)
	require.Contains(t, f.err, "standard input must contain one JSON object: ")
	require.Contains(t, f.err, "; if it has several, name the field that identifies each, as in --event-id-from /order_id\n")

	// Events that one log prints can be published to another.
	other := startCommand(t, serveArgs(t.TempDir())...)
	copied := "--targets=" + other.err.Find(t, `serves (http://[0-9.:]+);`)
	good(t, events, "publish", "-", copied)
	stored := strings.Split(good(t, "", "events", copied, "--output", "json"), "\n")
	for i, line := range strings.Split(events, "\n") {
		before, _, _ := strings.Cut(line, `,"processed_at"`)
		require.Contains(t, stored[i], before)
	}

	require.Equal(t, cli.ExitGood, node.end())
	for line := range strings.Lines(node.err.String()) {
		require.True(t, json.Valid([]byte(line)), "the log has only JSON: %s", line)
	}
}

// If the log has another payload for an event_id, that is an error, because the event would
// otherwise be lost.
func TestConflictsAreErrors(t *testing.T) {
	t.Parallel()
	node := startCommand(t, serveArgs(t.TempDir())...)
	target := "--targets=" + node.err.Find(t, `serves (http://[0-9.:]+);`)
	good(t, "", "publish", target, "--topic", "order", "--event-id", "1 a", `{"total": 3}`)
	f := do(t, "", "publish", target, "--topic", "order", "--event-id", "1 a", `{"total": 4}`)
	require.Equal(t, cli.ExitFailed, f.status)
	require.Contains(t, f.out, "1  duplicate, another payload  order  1 a")
	require.Contains(t, f.err, "conflict: the event is not stored, because the log has another payload with the same event_id; to see that one, run: "+
		"oncelog get "+strings.Replace(target, "=", " ", 1)+" order '1 a'\n")

	rows := "topic,event_id,timestamp,source,payload\norder,1 a,2026-03-01,s,{\"total\":3}\norder,2,2026-03-01,s,{\"n\":1}\norder,2,2026-03-01,s,{\"n\":2}\norder,1 a,2026-03-01,s,{}"
	f = do(t, rows, "publish", target, "--output", "json")
	require.Equal(t, cli.ExitFailed, f.status)
	require.Equal(t, 4, strings.Count(f.out, "\n"))
	require.Contains(t, f.err, "stored 1, duplicates 1, conflicts 2\noncelog: conflict: 2 events are not stored, the first on line 4, "+
		"because the log has another payload with the same event_id; to see that one, run: oncelog get "+strings.Replace(target, "=", " ", 1)+" order 2\n")
}

// If a response is lost and a person runs the command again, the event must not be stored twice.
func TestAnUnknownOutcomeShowsTheSafeCommand(t *testing.T) {
	t.Parallel()
	ctx, interrupt := context.WithCancel(t.Context())
	node := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		interrupt()
		<-r.Context().Done()
	}))
	defer node.Close()
	var out, said clitest.Buffer
	args := []string{"publish", "--targets", node.URL, "--topic", "order", "--timestamp", "2026-03-01", `{"of": "it's"}`}
	require.Equal(t, cli.ExitFailed, command.Run(ctx, args, strings.NewReader(""), &out, &said))
	require.Regexp(t, `outcome unknown: .*; to publish this event safely again, run: oncelog publish --topic order --event-id [0-9a-f-]{36} `+
		`--timestamp 2026-03-01T00:00:00Z --targets http://[0-9.:]+ '{"of": "it'\\''s"}'\n$`, said.String())
}

func TestAnInterruptEndsTheWaitForAPayload(t *testing.T) {
	t.Parallel()
	ctx, interrupt := context.WithCancel(t.Context())
	interrupt()
	stdin, w := io.Pipe()
	defer func() { _ = w.Close() }()
	var said clitest.Buffer
	require.Equal(t, cli.ExitFailed, command.Run(ctx, []string{"publish", "--topic", "order", "-"}, stdin, io.Discard, &said))
	require.Equal(t, "oncelog: stopped: nothing was published\n", said.String())
}

// Users of similar programs give the topic without a flag.
func TestPublishSuggestsTheFlagForTheTopic(t *testing.T) {
	t.Parallel()
	f := do(t, "", "publish", "order", `{"total": 5}`, "--event-id", "a 7", "--targets", "http://127.0.0.1:1,http://127.0.0.1:2")
	require.Equal(t, cli.ExitUsage, f.status)
	require.Contains(t, f.err, "name the topic with a flag: --topic order\n")
}

func TestTheAdviceAfterAConflictWorksWhenPasted(t *testing.T) {
	t.Parallel()
	node := startCommand(t, serveArgs(t.TempDir())...)
	target := "--targets=http://user:s3cret@" + node.err.Find(t, `serves http://([0-9.:]+);`)
	for i, name := range []string{"a,b", `say "hi"`, "it's $HOME", " x ", "-t", "a*", "a/b", "..", "17", "a\u202eb"} {
		command := []string{"publish", target, "--topic", name, "--event-id", name}
		good(t, "", append(command, fmt.Sprintf(`{"first":%d}`, i))...)
		f := do(t, "", append(command, "{}")...)
		require.NotContains(t, f.err, "s3cret")
		_, advice, found := strings.Cut(f.err, "run: oncelog ")
		require.True(t, found, f.err)
		words, err := exec.Command("sh", "-c", `printf '%s\n' `+advice).Output()
		require.NoError(t, err, advice)
		shown := good(t, "", strings.Split(strings.TrimSuffix(string(words), "\n"), "\n")...)
		require.Regexp(t, fmt.Sprintf(`"first": ?%d`, i), shown, advice)
	}
	f := do(t, "", "publish", target, "order", "{}")
	require.Contains(t, f.err, "name the topic with a flag: ")
	require.NotContains(t, f.err, "s3cret")
}

func TestKeepGoing(t *testing.T) {
	t.Parallel()
	node := startCommand(t, append(serveArgs(t.TempDir()), "--max-topics", "1")...)
	target := "--targets=" + node.err.Find(t, `serves (http://[0-9.:]+);`)
	event := func(topic, id string) string {
		return `{"topic":"` + topic + `","event_id":"` + id + `","timestamp":"2026-03-01","source":"s","payload":{}}` + "\n"
	}
	// Only the node knows that there is no room for the topic b.
	for i, bad := range []string{event("a", "\xff"), event("a", ""), event("a", "2")[:30] + "\n", event("b", "2")} {
		last := fmt.Sprint("last", i)
		input := event("a", "1") + bad + event("a", last)
		f := do(t, input, "publish", target)
		require.Equal(t, cli.ExitFailed, f.status)
		advice := "; to skip such lines, add --keep-going"
		if i == 0 { // Skipping would drop a valid event.
			advice = "add --encoding windows-1252, or else name its encoding"
		}
		require.Regexp(t, "line 2: .*"+advice+"\n", f.err)
		require.Equal(t, cli.ExitFailed, do(t, "", "get", target, "a", last).status)

		f = do(t, input, "publish", target, "--keep-going")
		require.Equal(t, cli.ExitFailed, f.status)
		require.Regexp(t, `skipped line 2: (?s:.*)stored 1, duplicates 1, conflicts 0, skipped 1\noncelog: skipped 1 invalid line;`, f.err)
		good(t, "", "get", target, "a", last)
	}
	good(t, event("a", "1"), "publish", target, "--keep-going")

	f := do(t, "{}", "publish", target, "--keep-going")
	require.Equal(t, cli.ExitFailed, f.status)
	require.Contains(t, f.err, "stored 0, duplicates 0, conflicts 0, skipped 1\n")
	require.NotContains(t, do(t, "[\n{x}]", "publish", target).err, "--keep-going", "the flag wouldn't help")
}

func TestTimesKeepTheirOffsets(t *testing.T) {
	t.Parallel()
	node := startCommand(t, serveArgs(t.TempDir())...)
	base := node.err.Find(t, `serves (http://[0-9.:]+);`)
	good(t, "id,at\nfile,2026-07-01 10:00:00 UTC +0200", "publish", "--targets", base, "-t", "a", "--event-id-from", "id", "--timestamp-from", "at")
	for timestamp, status := range map[string]int{`"2026-07-01 03:00:00 GMT -0500"`: http.StatusOK, "1.77236E+12": http.StatusUnprocessableEntity} {
		response, err := http.Post(base+"/publish", "application/json",
			strings.NewReader(`{"topic":"a","event_id":"http","timestamp":`+timestamp+`,"source":"s","payload":{}}`))
		require.NoError(t, err)
		require.NoError(t, response.Body.Close())
		require.Equal(t, status, response.StatusCode, timestamp)
	}
	require.Equal(t, 2, strings.Count(good(t, "", "events", "--targets", base, "--output", "json"), `"timestamp":"2026-07-01T08:00:00Z"`))
}

// A proxy may block all requests except publications.
func TestPublishThroughAStrictProxy(t *testing.T) {
	t.Parallel()
	node := startCommand(t, serveArgs(t.TempDir())...)
	target, err := url.Parse(node.err.Find(t, `serves (http://[0-9.:]+);`))
	require.NoError(t, err)
	pass := http.NewServeMux()
	pass.Handle("/publish/", httputil.NewSingleHostReverseProxy(target))
	pass.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusForbidden) })
	proxy := httptest.NewServer(pass)
	defer proxy.Close()
	require.Contains(t, good(t, clitest.OneEvent, "publish", "--targets", proxy.URL), "stored")
}
