package acceptance

import (
	"bufio"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/command"
)

func TestGet(t *testing.T) {
	t.Parallel()
	node := startCommand(t, serveArgs(t.TempDir())...)
	target := "--targets=" + node.err.Find(t, `n1 serves (http://[0-9.:]+);`)
	f := do(t, "", "get", "1", target)
	require.Equal(t, result{cli.ExitFailed, "", "oncelog: the log has no events yet\n"}, f)

	long := strings.Repeat("x", 200)
	for _, key := range [][2]string{{"order", "A1"}, {"order.eu", "-A1"}, {"123", "5"}} {
		good(t, "", "publish", target, "--topic", key[0], "--event-id="+key[1], "--source=shop", `{"total": 5, "items": [], "note": "`+long+`"}`)
	}
	shown := good(t, "", "get", "1", target)
	require.Regexp(t, `^id            1
topic         order
event_id      A1
timestamp     20\S+Z
source        shop
processed_at  20\S+Z

{
  "total": 5,
  "items": \[\],
  "note": "x{200}"
}
$`, shown)
	require.Equal(t, shown, good(t, "", "get", "order", "A1", target))
	require.Contains(t, good(t, "", "get", target, "--", "order.eu", "-A1"), "id            2\n")
	require.Contains(t, good(t, "", "get", "123", "5", target), "id            3\n")
	require.Equal(t, good(t, "", "events", target, "-o", "json", "--limit=1"), good(t, "", "get", "order", "A1", "-o", "json", target))

	for _, key := range [][2]string{{"order", "eu/B/2"}, {"order/eu", "B/2"}, {"order/eu", "B/3"}} {
		good(t, "", "publish", target, "--topic", key[0], "--event-id", key[1], "{}")
	}
	for path, id := range map[string]string{"order/A1": "1", "123/5": "3", "order/eu/B/2": "4", "order/eu/B/3": "6"} {
		require.Contains(t, good(t, "", "get", path, target), "id            "+id+"\n", path)
	}
	for line, why := range map[string]string{
		"get 7":          "there is no event 7; the newest is event 6",
		"get order/7":    `there is no event "7" of the topic "order"`,
		"get order/eu/7": `there is no event "7" of the topic "order/eu"`,
		"get ordr/A1":    `topic "ordr": there is no such topic; did you mean "order"?`,
		"get order 7":    `there is no event "7" of the topic "order"`,
		"get ordr A1":    `topic "ordr": there is no such topic; did you mean "order"?`,
		"get x A1":       `topic "x": there is no such topic`,
	} {
		require.Equal(t, result{cli.ExitFailed, "", "oncelog: " + why + "\n"}, do(t, "", append(strings.Fields(line), target)...))
	}
}

// "oncelog tail | head" ends even if no more events arrive.
func TestTailEndsWithItsReader(t *testing.T) {
	t.Parallel()
	node := startCommand(t, serveArgs(t.TempDir())...)
	target := "--targets=" + node.err.Find(t, `n1 serves (http://[0-9.:]+);`)
	good(t, someEvents, "publish", target)
	head, stdout, err := os.Pipe()
	require.NoError(t, err)
	ended := make(chan int, 1)
	go func() {
		ended <- command.Run(t.Context(), []string{"tail", "-n1", target}, strings.NewReader(""), stdout, io.Discard)
	}()
	line, err := bufio.NewReader(head).ReadString('\n')
	require.NoError(t, err)
	require.Contains(t, line, "a/2")
	require.NoError(t, head.Close())
	require.Equal(t, cli.ExitGood, <-ended)
	require.NoError(t, stdout.Close())
}

// This test selects the newest events, and topics by prefix.
func TestSelectEvents(t *testing.T) {
	t.Parallel()
	node := startCommand(t, serveArgs(t.TempDir())...)
	target := "--targets=" + node.err.Find(t, `n1 serves (http://[0-9.:]+);`)
	for _, topic := range []string{"order", "order.eu", "order.us", "payment"} {
		good(t, "", "publish", target, "-t", topic, "--event-id=1", "{}")
	}
	for line, topics := range map[string]string{
		"-n 2":                                       "order.us payment",
		"-n 1 --before 4":                            "order.us",
		"-n 9 -t order.*":                            "order.eu order.us",
		"-t order.*,payment":                         "order.eu order.us payment",
		"-t order* --topics *s,order.u*":             "order.us",
		"-t order --topics order*":                   "order",
		"-t order --topics pay*":                     "",
		"-t order* --topics pay*":                    "",
		"--after last":                               "",
		"--follow --limit 3":                         "order order.eu order.us",
		"--follow --newest 2 --before 5":             "order.us payment",
		"--follow --after 2 --before 5":              "order.us payment",
		"-f -n 1 -t order.* --event-id 1 --before 5": "order.us",
	} {
		var found []string
		for text := range strings.Lines(good(t, "", append([]string{"events", "-o", "json", target}, strings.Fields(line)...)...)) {
			_, text, _ = strings.Cut(text, `"topic":"`)
			topic, _, _ := strings.Cut(text, `"`)
			found = append(found, topic)
		}
		require.Equal(t, topics, strings.Join(found, " "), line)
	}
	tail := startCommand(t, "tail", "-f", "-n", "1", "-t", "order.*", target)
	tail.out.Find(t, `^3  \S+  order.us/1  {}\n$`)
	require.Equal(t, cli.ExitGood, tail.end())
	tail = startCommand(t, "tail", "-n", "0", target)
	for n := 0; tail.out.String() == ""; n++ { // until it has found out where to start
		good(t, "", "publish", target, "--topic", "new", "{}")
	}
	require.Regexp(t, `^\d+  \S+  new/`, tail.out.String())
	require.Equal(t, cli.ExitGood, tail.end())
}
