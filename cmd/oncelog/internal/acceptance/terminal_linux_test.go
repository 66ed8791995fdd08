package acceptance

import (
	"context"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"
	"unicode/utf8"
	"unsafe"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/command"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// openTerminal returns a terminal, and a file to read what it shows.
func openTerminal(t *testing.T) (tty, shown *os.File) {
	t.Helper()
	shown, err := os.OpenFile("/dev/ptmx", os.O_RDWR|syscall.O_NOCTTY, 0)
	if err != nil {
		t.Skipf("no terminals here: %v", err)
	}
	t.Cleanup(func() { _ = shown.Close() })
	var number, unlocked int32
	// Fd would make reads block, and then they have no deadline.
	raw, err := shown.SyscallConn()
	require.NoError(t, err)
	require.NoError(t, raw.Control(func(fd uintptr) {
		for request, argument := range map[uintptr]*int32{syscall.TIOCGPTN: &number, syscall.TIOCSPTLCK: &unlocked} {
			_, _, errno := syscall.Syscall(syscall.SYS_IOCTL, fd, request, uintptr(unsafe.Pointer(argument)))
			require.Zero(t, errno)
		}
	}))
	tty, err = os.OpenFile(fmt.Sprintf("/dev/pts/%d", number), os.O_RDWR|syscall.O_NOCTTY, 0)
	require.NoError(t, err)
	t.Cleanup(func() { _ = tty.Close() })
	return tty, shown
}

// readUntil reads until the text contains wanted, for two minutes at most.
func readUntil(t *testing.T, f *os.File, wanted string) string {
	t.Helper()
	require.NoError(t, f.SetReadDeadline(time.Now().Add(2*time.Minute)))
	var text []byte
	for part := make([]byte, 4096); !strings.Contains(string(text), wanted); {
		n, err := f.Read(part)
		require.NoError(t, err, "%q", text)
		text = append(text, part[:n]...)
	}
	return string(text)
}

func TestEventsDoNotControlTheTerminal(t *testing.T) {
	t.Parallel()
	node := startCommand(t, serveArgs(t.TempDir())...)
	target := "--targets=" + node.err.Find(t, `n1 serves (http://[0-9.:]+);`)
	const payload = "{\"clear\":\"\u009b2J\u202e\",\"z\":\"end\"}"
	good(t, `{"topic": "a", "event_id": "`+"1\u202e"+`", "timestamp": "2026-01-01T00:00:00Z", "source": "s", "payload": `+payload+`}`, "publish", target)
	require.Contains(t, good(t, "", "events", target, "--output=json"), payload, "a pipe gets the bytes")

	const harmless = `\u009b2J\u202e`
	require.Contains(t, good(t, "", "events", target), harmless, "a pipe may lead to a pager")
	require.Contains(t, good(t, "", "get", "1", target), harmless)
	tail := startCommand(t, "tail", target)
	require.Contains(t, tail.out.Find(t, `.*end.*`), harmless)
	worker := startCommand(t, "consume", "worker", target, "--attempts=1", "--", "sh", "-c", `printf '\302\2332J\n' >&2; exit 1`)
	worker.err.Find(t, `event 1 failed, attempt 1 of 1: \\u009b2J; it is a dead letter now`)
	require.Equal(t, cli.ExitGood, worker.end())
	require.Contains(t, good(t, "", "consumers", "dead", "worker", target), `\u009b2J`)

	for _, args := range [][]string{{"events"}, {"events", "--output=json"}, {"get", "1"}, {"tail"}} {
		tty, shown := openTerminal(t)
		ended := make(chan int, 1)
		ctx, stop := context.WithCancel(t.Context())
		go func() { ended <- command.Run(ctx, append(args, target), strings.NewReader(""), tty, tty) }()
		text := readUntil(t, shown, "end")
		if args[0] == "tail" {
			stop()
		}
		require.Equal(t, cli.ExitGood, <-ended)
		stop()
		require.Contains(t, text, `1\u202e`)
		require.Contains(t, text, harmless)
		require.NotContains(t, text, "\u009b")
		require.NotContains(t, text, "\u202e")
	}
}

// A person is told why there are no events. A program only gets warnings.
func TestNothingToShow(t *testing.T) {
	t.Parallel()
	node := startCommand(t, serveArgs(t.TempDir())...)
	target := "--targets=" + node.err.Find(t, `n1 serves (http://[0-9.:]+);`)
	explained := func(why string, args ...string) {
		tty, shown := openTerminal(t)
		ctx, stop := context.WithCancel(t.Context())
		ended := make(chan int, 1)
		go func() { ended <- command.Run(ctx, append(args, target), strings.NewReader(""), tty, tty) }()
		readUntil(t, shown, why+"\r\n")
		if args[0] == "tail" {
			stop()
		}
		require.Equal(t, cli.ExitGood, <-ended)
		stop()
	}
	explained("the log has no events yet", "events")
	explained("the log has no events yet", "tail")
	require.Equal(t, result{}, do(t, "", "events", target))
	good(t, someEvents, "publish", target)
	good(t, "", "publish", target, "--topic=order", "{}")
	explained("no stored event matches", "events", "--event-id=nothing")
	explained(`topic "ordr": there is no such topic; did you mean "order"?`, "tail", "-t", "ordr")
	explained(`topic "x.*": no topic starts like this`, "events", "-t", "a,x.*", "--after=1000", "--consistency=stale")
	require.Equal(t, result{}, do(t, "", "events", target, "--event-id=nothing"))
}

// Output for people must fit a terminal of 80 columns. It has colors unless NO_COLOR is set.
func TestTablesFitTheTerminal(t *testing.T) {
	node := startCommand(t, serveArgs(t.TempDir())...)
	target := "--targets=" + node.err.Find(t, `n1 serves (http://[0-9.:]+);`)
	good(t, "", "load", target, "--events", "100", "--duplicates", "0")
	good(t, "", "meter", "create", "wallet", "--topic=usage", "--sum=usd", "--by=customer", "--grants=grant", target)
	good(t, "", "meter", "thresholds", "wallet", "--notices=billing", "--percent=80,95", "--balance=2.75", target)
	onTerminal := func(until string, args ...string) string {
		tty, shown := openTerminal(t)
		ctx, stop := context.WithCancel(t.Context())
		ended := make(chan int, 1)
		go func() { ended <- command.Run(ctx, append(args, target), strings.NewReader(""), tty, tty) }()
		text := readUntil(t, shown, until)
		stop()
		require.Equal(t, cli.ExitGood, <-ended)
		return text
	}
	colours := strings.NewReplacer(console.Blue, "", console.Orange, "", console.Plain, "")
	for command, until := range map[string]string{
		"status": "127.0.0.1:", "stats": "uptime", "verify": "GOOD", "meter": "2.75",
		"events": "events in the log; --limit 0 shows all",
	} {
		for line := range strings.Lines(onTerminal(until, command)) {
			if !strings.Contains(line, "\x1b[K") {
				require.LessOrEqual(t, utf8.RuneCountInString(strings.TrimRight(colours.Replace(line), "\r\n")), 80, line)
			}
		}
	}
	require.Contains(t, onTerminal("shows all", "events"), "--wide")
	require.Contains(t, onTerminal("leader", "status"), console.Blue+"n1"+console.Plain)
	require.Equal(t, 2, strings.Count(onTerminal("\x1b[H\x1b[J", "status", "--watch")+onTerminal("leader", "status", "--watch"), "\x1b[H\x1b[J"))
	for _, name := range []string{"dumb", "", "vt100", "xterm-mono"} {
		t.Setenv("TERM", name)
		require.NotContains(t, onTerminal("leader", "status"), "\x1b", name)
	}
	t.Setenv("TERM", "xterm")
	t.Setenv("NO_COLOR", "1")
	require.NotContains(t, onTerminal("leader", "status"), "\x1b")
}

// The demo kills the leader when a person presses Enter, and reports it.
func TestDemoWaitsForEnter(t *testing.T) {
	testenv.Long(t)
	testenv.Slow(t)
	t.Parallel()
	tty, shown := openTerminal(t)
	ended := make(chan int, 1)
	go func() {
		ended <- command.Run(t.Context(), []string{"demo", "--events", "9000", "--data-dir", t.TempDir()}, tty, tty, tty)
	}()
	text := readUntil(t, shown, "press Enter to kill n")
	require.NotContains(t, text, "killed")
	_, err := shown.WriteString("\n")
	require.NoError(t, err)
	text = readUntil(t, shown, "checks on 3 nodes")
	require.Contains(t, text, "killed with kill -9")
	require.Contains(t, text, "GOOD: ")
	require.Equal(t, cli.ExitGood, <-ended)
}

// On a terminal, publish reports what it waits for, stores each event as it is typed, and ends at
// the first signal. leave asks for confirmation first.
func TestTyping(t *testing.T) {
	t.Parallel()
	node := startCommand(t, serveArgs(t.TempDir())...)
	target := "--targets=" + node.err.Find(t, `n1 serves (http://[0-9.:]+);`)
	tty, shown := openTerminal(t)
	ctx, interrupt := context.WithCancel(t.Context())
	ended := make(chan int, 1)
	go func() { ended <- command.Run(ctx, []string{"publish", target}, tty, tty, tty) }()
	readUntil(t, shown, "reading events, end with Ctrl-D")
	_, err := shown.WriteString(`{"topic":"a","event_id":"1","timestamp":"2026-01-01T00:00:00Z","source":"s","payload":{}}` + "\n")
	require.NoError(t, err)
	readUntil(t, shown, "stored")
	interrupt()
	require.Equal(t, cli.ExitFailed, <-ended)
	readUntil(t, shown, "stopped")

	go func() { ended <- command.Run(t.Context(), []string{"leave", target}, tty, tty, tty) }()
	readUntil(t, shown, "To confirm, enter n1:")
	_, err = shown.WriteString("n2\n")
	require.NoError(t, err)
	readUntil(t, shown, "not confirmed: nothing has changed")
	require.Equal(t, cli.ExitFailed, <-ended)
}

// A person who publishes a large file sees the first receipts, the progress, and the result.
func TestPublishALongFileOnATerminal(t *testing.T) {
	t.Parallel()
	node := startCommand(t, serveArgs(t.TempDir())...)
	target := "--targets=" + node.err.Find(t, `n1 serves (http://[0-9.:]+);`)
	tty, shown := openTerminal(t)
	ended := make(chan int, 1)
	go func() {
		ended <- command.Run(t.Context(), []string{"publish", target}, strings.NewReader(strings.Repeat(clitest.OneEvent, 1500)), tty, tty)
	}()
	text := readUntil(t, shown, "duplicates 1,499, conflicts 0")
	require.Equal(t, cli.ExitGood, <-ended)
	require.Equal(t, 20, strings.Count(text, "  a      1\r\n"), text)
	require.Contains(t, text, "the first 20 events; --output json shows all")

	line := console.NewProgressLine(&console.Console{Err: tty}, false)
	line.Clear()
	readUntil(t, shown, "\x1b[K") // a terminal gets the progress line
}

// A person who runs consume just to look at events is asked first, because the command would mark
// them as done.
func TestConsumeAsksOnATerminal(t *testing.T) {
	t.Parallel()
	node := startCommand(t, serveArgs(t.TempDir())...)
	target := "--targets=" + node.err.Find(t, `n1 serves (http://[0-9.:]+);`)
	good(t, someEvents, "publish", target)
	tty, shown := openTerminal(t)
	ended := make(chan int, 1)
	for _, answer := range []string{"\n", "no\n", "\x04"} {
		go func() {
			ended <- command.Run(t.Context(), []string{"consume", "mailer", "--topic=a", target}, tty, tty, tty)
		}()
		text := readUntil(t, shown, "Mark them as done? [y/N]")
		require.Contains(t, text, "marks them as done, so its other workers won't get them")
		require.Contains(t, text, "oncelog events --limit 20 --topic a --targets http://")
		_, err := shown.WriteString(answer)
		require.NoError(t, err)
		readUntil(t, shown, "not confirmed: nothing has changed")
		require.Equal(t, cli.ExitFailed, <-ended)
	}
	require.Contains(t, good(t, "", "consumers", target), "There are no consumers.")

	for _, yes := range []string{"y\n", ""} {
		ctx, stop := context.WithCancel(t.Context())
		args := []string{"consume", "mailer", target}
		if yes == "" {
			args = append(args, "--yes")
			good(t, "", "consumers", "seek", "mailer", "0", target)
		}
		go func() { ended <- command.Run(ctx, args, tty, tty, tty) }()
		if yes != "" {
			readUntil(t, shown, "[y/N]")
			_, err := shown.WriteString(yes)
			require.NoError(t, err)
		}
		require.NotContains(t, readUntil(t, shown, "a/1"), "[y/N]")
		stop()
		require.Equal(t, cli.ExitGood, <-ended)
	}

	good(t, "", "consumers", "seek", "mailer", "0", target)
	var piped clitest.Buffer
	ctx, stop := context.WithCancel(t.Context())
	go func() { ended <- command.Run(ctx, []string{"consume", "mailer", target}, tty, &piped, tty) }()
	piped.Find(t, "a/1") // A program reads the events, so nobody is asked.
	stop()
	require.Equal(t, cli.ExitGood, <-ended)
}

func TestSeekAsksOnATerminal(t *testing.T) {
	t.Parallel()
	url, log := startNode(t)
	good(t, someEvents, "publish", "--targets", url)
	_, err := log.Consumer(t.Context(), "mailer", oncelog.ConsumerSettings{})
	require.NoError(t, err)
	tty, shown := openTerminal(t)
	ended := make(chan int, 1)
	for _, c := range []struct {
		answer, reply string
		status        int
	}{{"n\n", "nothing has changed", cli.ExitFailed}, {"y\n", "has 0 to do", cli.ExitGood}} {
		go func() {
			ended <- command.Run(t.Context(), []string{"consumers", "seek", "mailer", "last", "--targets", url}, tty, tty, tty)
		}()
		require.Contains(t, readUntil(t, shown, "[y/N]"), "This skips the 3 events")
		_, err := shown.WriteString(c.answer)
		require.NoError(t, err)
		readUntil(t, shown, c.reply)
		require.Equal(t, c.status, <-ended)
	}
}
