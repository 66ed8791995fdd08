package acceptance

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/command"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// typist types commands into "oncelog cluster".
type typist struct {
	t      *testing.T
	keys   io.Writer
	screen clitest.Buffer
	// ended is closed once status is set.
	ended  chan struct{}
	status int
}

func startSession(t *testing.T, args ...string) *typist {
	t.Helper()
	testenv.SkipShort(t)
	in, keys := io.Pipe()
	p := &typist{t: t, keys: keys, ended: make(chan struct{})}
	args = append(append([]string{"cluster", "--interactive"}, freePorts...), args...)
	go func() {
		defer close(p.ended)
		p.status = command.Run(t.Context(), args, in, &p.screen, &p.screen)
	}()
	context.AfterFunc(t.Context(), func() { _ = keys.Close() })
	t.Cleanup(func() {
		<-p.ended
		t.Log(p.screen.String())
	})
	p.screen.Find(t, `n\d leads\n`)
	return p
}

// enter types a line, and waits until the output after it matches a pattern. It returns that output.
func (p *typist) enter(line, pattern string) string {
	p.t.Helper()
	before, expected := len(p.screen.String()), regexp.MustCompile(pattern)
	_, err := fmt.Fprintln(p.keys, line)
	require.NoError(p.t, err)
	require.Eventually(p.t, func() bool { return expected.MatchString(p.screen.String()[before:]) },
		2*time.Minute, 10*time.Millisecond, "%s: %s", line, pattern)
	return p.screen.String()[before:]
}

func (p *typist) quit() (status int) {
	p.t.Helper()
	p.enter("quit", "all nodes have stopped")
	<-p.ended
	return p.status
}

func TestASessionOutlivesMistakesAndAllNodes(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	p := startSession(t, "--data-dir", t.TempDir())
	targets := "--targets=" + p.screen.Find(t, `n1 +\d+ +(\S+)`)
	p.enter("Help\r", "freeze NODE")
	p.enter("explode", `there is no command "explode"`)
	p.enter("kill", "name one node")
	p.enter("kill n4", "use n1, n2, n3, or")
	p.enter("retire n1", `type "add" first`)
	p.enter("heal n1", "takes no arguments")

	pid, err := strconv.Atoi(p.screen.Find(t, `n2 +(\d+)`))
	require.NoError(t, err)
	require.NoError(t, syscall.Kill(pid, syscall.SIGKILL))
	p.screen.Find(t, `type "start n2"`)
	p.enter("freeze n2", "n2 is down")
	p.enter("slow n2", "n2 isn't connected")
	p.enter("start n2", "n2 is running")

	good(t, someEvents, "publish", "--timeout=1m", targets)
	p.enter("load", "publishing")
	good(t, someEvents, "publish", "--timeout=1m", targets) // duplicates that the load didn't send
	p.enter("freeze leader", `is frozen\n(?s:.*)leads instead of n\d; the whole cluster paused for [\d,]+ ms`)
	p.enter("check", `from 2 of 3 nodes\n.*\nGOOD`)
	p.enter("start leader", "is running")
	p.enter("cut n3", "n3 is cut off")
	p.enter("stop n1", `n1 has stopped\nthere is no majority`)
	p.enter("status", `n1 +down.*\n.*\nn3 +(cut off|no response)`)
	p.enter("kill n2", "n2 was killed.*\nthere is no majority")
	p.enter("kill n3", "n3 was killed.*\nthere is no majority")
	p.enter("check", "there is no majority")
	p.enter("heal", `up to date\n.*the whole cluster paused`)
	p.enter("load", "the load is off")
	p.enter("check", `from 3 of 3 nodes\n.*\nGOOD`)
	require.Equal(t, cli.ExitFailed, p.quit())
	require.Contains(t, p.screen.String(), `the command "explode" has failed`)
}

func TestCheckNoticesLostEvents(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	dir := t.TempDir()
	secret, config := filepath.Join(dir, "secret"), filepath.Join(dir, "oncelog.toml")
	good(t, "", "secret", "new", secret)
	require.NoError(t, os.WriteFile(config, fmt.Appendf(nil, "cluster-secret-file = %q\n", secret), 0o600))
	p := startSession(t, "--data-dir", dir, "--nodes=1", "--config", config)
	p.enter("cut n1", "doesn't work in a cluster with a secret")
	p.enter("slow n1", "doesn't work in a cluster with a secret")
	p.enter("load", "publishing")
	p.enter("load", "the load is off")
	p.enter("kill n1", "killed")
	require.NoError(t, os.RemoveAll(filepath.Join(dir, "n1")))
	p.enter("heal", "up to date")
	p.enter("check", `is lost(?s:.*)BAD`)
	require.Equal(t, cli.ExitFailed, p.quit())
}
