package acceptance

import (
	"context"
	"os"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/command"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/command/publish"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// repository is the path to the root of the repository.
const repository = "../../../.."

// programVariable makes the test binary run the program. It's set for all processes that tests
// start, such as nodes.
const programVariable = "RUN_AS_PROGRAM"

func TestMain(m *testing.M) {
	if os.Getenv(forgetfulVariable) != "" && len(os.Args) > 1 && os.Args[1] == "serve" {
		runForgetful()
	}
	if os.Getenv(programVariable) != "" {
		os.Exit(command.RunProcess())
	}
	if err := os.Setenv(programVariable, "1"); err != nil {
		panic(err)
	}
	clitest.Main(m)
}

// result is the result of a command.
type result struct {
	status   int
	out, err string
}

// do runs a command. If a busy machine makes it so slow that it rightly reports a wait for the nodes,
// the result leaves out that report.
func do(t *testing.T, stdin string, args ...string) result {
	t.Helper()
	var out, err clitest.Buffer
	begin := time.Now()
	status := command.Run(t.Context(), args, strings.NewReader(stdin), &out, &err)
	if time.Since(begin) >= publish.QuietWait {
		return result{status, out.String(), endedWait.ReplaceAllString(err.String(), "")}
	}
	return result{status, out.String(), err.String()}
}

var endedWait = regexp.MustCompile(`waiting for a response from .*\nthe nodes respond again\n`)

// good runs a command that must succeed, and returns its output.
func good(t *testing.T, stdin string, args ...string) string {
	t.Helper()
	f := do(t, stdin, args...)
	require.Zero(t, f.status, "%v\n%s\n%s", args, f.out, f.err)
	return f.out
}

// pollInterval is the pause before a command is repeated. Without it, a test that waits would use a whole core.
const pollInterval = 50 * time.Millisecond

// await runs a command until its exit status and its output match, and returns the output. On a
// busy machine, a node may respond too late, and a cluster may have no leader.
func await(t *testing.T, status int, pattern string, args ...string) string {
	t.Helper()
	says := regexp.MustCompile(pattern)
	for begin := time.Now(); ; time.Sleep(pollInterval) {
		f := do(t, "", args...)
		if f.status == status && says.MatchString(f.out+f.err) {
			return f.out
		}
		require.Less(t, time.Since(begin), time.Minute, "%v does not say %q, with the status %d:\n%s\n%s", args, pattern, f.status, f.out, f.err)
	}
}

// backgroundCommand is a command that runs in the background.
type backgroundCommand struct {
	out, err clitest.Buffer
	stop     context.CancelFunc
	status   chan int
}

// startCommand starts a command, which is stopped when the test ends.
func startCommand(t *testing.T, args ...string) *backgroundCommand {
	t.Helper()
	testenv.SkipShort(t)
	r := &backgroundCommand{status: make(chan int, 1)}
	ctx, stop := context.WithCancel(t.Context())
	r.stop = stop
	go func() { r.status <- command.Run(ctx, args, strings.NewReader(""), &r.out, &r.err) }()
	t.Cleanup(func() {
		stop()
		select {
		case status := <-r.status:
			r.status <- status
		case <-time.After(time.Minute):
			t.Errorf("%v does not stop:\n%s", args, r.err.String())
		}
		if t.Failed() {
			t.Logf("%v\n%s\n%s", args, r.out.String(), r.err.String())
		}
	})
	return r
}

// end stops the command, as a signal does, and returns its exit status.
func (r *backgroundCommand) end() int {
	r.stop()
	status := <-r.status
	r.status <- status
	return status
}

// failingWriter is an output to a full disk.
type failingWriter struct{}

func (failingWriter) Write([]byte) (int, error) { return 0, syscall.ENOSPC }

// A command must fail if its output can't be written, even if the output is only a table.
func TestAnOutputThatFails(t *testing.T) {
	t.Parallel()
	for _, form := range []string{cli.OutputTable, cli.OutputJSON} {
		var said clitest.Buffer
		require.Equal(t, cli.ExitFailed, command.Run(t.Context(), []string{"version", "--output", form}, strings.NewReader(""), failingWriter{}, &said))
		require.Contains(t, said.String(), "no space left on device")
	}
}

func TestNothingToPublish(t *testing.T) {
	t.Parallel()
	f := do(t, "", "publish")
	require.Equal(t, result{status: cli.ExitGood, err: "the input is empty: nothing was published\n"}, f)
}
