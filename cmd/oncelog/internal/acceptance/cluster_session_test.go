package acceptance

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/command"
	"github.com/oncelog/oncelog/node/testenv"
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

// gaveUp is how "slow leader" fails. If writes often take a third of the delay anyway, the leader rightly doesn't count
// as slow.
const gaveUp = "still leads after a minute"

// slowLeader types "slow leader" until it prints a handover, or explains why a busy machine has none.
func (p *typist) slowLeader(handover string) {
	p.t.Helper()
	const explained = "an earlier leader was slow too|this machine is so busy"
	spoiled := regexp.MustCompile(gaveUp + "|is a follower") // the latter after an election
	for range 3 {
		if !spoiled.MatchString(p.enter("slow leader", handover+"|"+explained+"|"+spoiled.String())) {
			return
		}
		p.enter("heal", "up to date")
	}
	p.t.Fatal("the slow leader never hands over")
}

// The README's commands print its lines, with other numbers. The directory was first used without links.
func TestTheSessionOfTheReadme(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	plain := startCommand(t, append([]string{"cluster", "--data-dir", dir}, freePorts...)...)
	plain.err.Find(t, "press Ctrl-C")
	require.Equal(t, cli.ExitGood, plain.end())

	readme, err := os.ReadFile(repository + "/README.md")
	require.NoError(t, err)
	shown := regexp.MustCompile("```console\n> ([^`]*)\n```").FindSubmatch(readme)
	require.NotNil(t, shown)
	p := startSession(t, "--data-dir", dir)
	number := regexp.MustCompile(`[1-9][\d,]*`)
	for step := range strings.SplitSeq(string(shown[1]), "\n> ") {
		command, output, _ := strings.Cut(step, "\n")
		pattern := number.ReplaceAllLiteralString(regexp.QuoteMeta(output), number.String())
		pattern = strings.ReplaceAll(pattern, "\n", "(?s:.*)") // a busy machine has more elections
		if command == "slow leader" {
			p.slowLeader(pattern)
			continue
		}
		p.enter(command, pattern)
	}
	p.enter("status", "the load is on")
	require.Equal(t, strings.Contains(p.screen.String(), gaveUp), p.quit() != cli.ExitGood)
}

func TestASessionOutlivesMistakesAndAllNodes(t *testing.T) {
	t.Parallel()
	p := startSession(t, "--data-dir", t.TempDir())
	targets := "--targets=" + p.screen.Find(t, `n1 +\d+ +(\S+)`)
	p.enter("Help\r", "freeze NODE")
	p.enter("explode", `there is no command "explode"`)
	p.enter("kill", "name one node")
	p.enter("kill n4", "use n1 to n3")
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

func TestSlowExplainsWhyTheLeaderStays(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	config := filepath.Join(dir, "oncelog.toml")
	require.NoError(t, os.WriteFile(config, []byte("disable-slow-handover = true\n"), 0o600))
	p := startSession(t, "--data-dir", dir, "--config", config)
	slow := func(node, explanation string) bool {
		return strings.Contains(p.enter("slow "+node, `no handover.*\n|wouldn't help|came after|`+gaveUp), explanation)
	}
	explainsAll := func() bool {
		if !slow("leader", "disable-slow-handover") {
			return false
		}
		status := p.enter("status", `, slow(?s:.*)the load is off`)
		follower := regexp.MustCompile(`(n\d) +follower `).FindStringSubmatch(status)
		return follower != nil && slow(follower[1], "is a follower") && slow("leader", "every majority has a slow node")
	}
	for attempts := 1; !explainsAll(); attempts++ {
		require.Less(t, attempts, 10, "an election on a busy machine only spoils some attempts")
		p.enter("heal", "up to date")
	}
	p.enter("heal", "up to date")
	require.NotContains(t, p.enter("status", "the load is off"), "slow")
	require.Equal(t, strings.Contains(p.screen.String(), gaveUp), p.quit() != cli.ExitGood)
}

func TestCheckNoticesLostEvents(t *testing.T) {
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
