package scenarios

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

var (
	// shellBlock is a block of shell commands in a Markdown document.
	shellBlock = regexp.MustCompile("(?s)```sh\n(.*?)```")
	// shellExample is such a block, followed by a block with the output of the commands.
	shellExample = regexp.MustCompile("(?s)```sh\n([^`]*)```\n\n?```(?:text|json)\n([^`]*)```")
)

// readme has the shells to paste a document's commands into, and their working directory.
type readme struct {
	dir    string
	shells []shell
	// path is the PATH of the shells.
	path string
}

// shell is the command line of a shell that reads pasted commands and stops at the first error.
type shell []string

func newReadme(t *testing.T) *readme {
	t.Helper()
	nodetest.SkipShort(t)
	r := &readme{dir: t.TempDir(), path: os.Getenv("PATH"), shells: []shell{{"bash", "-euo", "pipefail", "-s"}}}
	if _, err := exec.LookPath("zsh"); err == nil {
		// Without -i, zsh would accept comments after commands, which it doesn't do on a terminal.
		r.shells = append(r.shells, shell{"zsh", "-f", "-i", "-s", "-eu", "+m", "-o", "pipefail", "-o", "nopromptcr", "-o", "nopromptsp"})
	}
	return r
}

// readDocument returns a file of the repository, including edits that aren't committed.
func readDocument(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("../../..", path))
	require.NoError(t, err)
	return string(text)
}

// section returns the text below a heading, up to the next heading of the same or a higher level.
func section(t *testing.T, text, heading string) string {
	t.Helper()
	found := regexp.MustCompile(`(?m)^(#+) ` + regexp.QuoteMeta(heading) + `\n`).FindStringSubmatchIndex(text)
	require.NotNil(t, found, heading)
	level := found[3] - found[2]
	text = text[found[1]:]
	if next := regexp.MustCompile(fmt.Sprintf(`(?m)^#{1,%d} `, level)).FindStringIndex(text); next != nil {
		text = text[:next[0]]
	}
	return text
}

// blocks returns the blocks of shell commands in a text.
func blocks(text string) (commands []string) {
	for _, block := range shellBlock.FindAllStringSubmatch(text, -1) {
		commands = append(commands, block[1])
	}
	return commands
}

// paste returns a shell that reads a script, in its own process group.
func (r *readme) paste(t *testing.T, s shell, script string, out io.Writer) *exec.Cmd {
	t.Helper()
	c := exec.CommandContext(t.Context(), s[0], s[1:]...)
	c.Dir, c.Stdin, c.Stdout, c.Stderr = r.dir, strings.NewReader(script), out, out
	c.Env = append(os.Environ(), "PS1=", "PS2=", "PATH="+r.path)
	c.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	return c
}

// run pastes a script and returns its output.
func (r *readme) run(t *testing.T, s shell, script string) string {
	t.Helper()
	var said bytes.Buffer
	err := r.paste(t, s, script, &said).Run()
	t.Logf("%s: %s\n%.20000s", s[0], script, said.String())
	require.NoError(t, err)
	return said.String()
}

// start pastes a script that runs until the test ends. It returns a function that waits until the
// script's output matches a pattern, and then returns the last group of the match.
func (r *readme) start(t *testing.T, s shell, script string) (await func(pattern string) string) {
	t.Helper()
	log, err := os.CreateTemp(t.TempDir(), "log")
	require.NoError(t, err)
	// Unlike a file, this writer makes Wait wait for the shell's children too. Otherwise, a node that is
	// stopping would still write to its directory while the test removes it.
	c := r.paste(t, s, script, struct{ io.Writer }{log})
	c.Cancel = func() error { return syscall.Kill(-c.Process.Pid, syscall.SIGINT) }
	c.WaitDelay = rig.Patience
	require.NoError(t, c.Start())
	running, exited := context.WithCancel(context.WithoutCancel(t.Context()))
	go func() {
		defer exited()
		_ = c.Wait()
	}()
	output := func() string {
		text, err := os.ReadFile(log.Name())
		require.NoError(t, err)
		return string(text)
	}
	t.Cleanup(func() {
		<-running.Done()
		if t.Failed() {
			t.Logf("%s: %s\n%s", s[0], script, output())
		}
		require.NoError(t, log.Close())
	})
	return func(pattern string) string {
		var match []string
		testenv.Eventually(t, func() bool {
			require.NoError(t, running.Err(), "the script has ended: %s", script)
			match = regexp.MustCompile(pattern).FindStringSubmatch(output())
			return match != nil
		}, 10*time.Minute, 100*time.Millisecond, pattern)
		return match[len(match)-1]
	}
}

// The README links to the commands for three machines. They must work too. This test replaces the
// addresses with ports on this machine, and doesn't use the service.
func TestReadmeForRealWorksWhenPasted(t *testing.T) {
	t.Parallel()
	r := newReadme(t)
	r.path = filepath.Dir(nodetest.Program(t)) + string(filepath.ListSeparator) + r.path
	require.Contains(t, readDocument(t, "README.md"), "docs/operations.md#three-machines")
	machines := section(t, readDocument(t, "docs/operations.md"), "Three machines")
	_, settings, _ := strings.Cut(machines, "```toml\n")
	settings, _, found := strings.Cut(settings, "```")
	require.True(t, found)
	commands := map[string]string{}
	for _, block := range blocks(machines) {
		for _, command := range []string{"oncelog secret new", "oncelog publish"} {
			if strings.Contains(block, command) {
				commands[command] = block
			}
		}
	}
	require.Len(t, commands, 2)

	replaced := []string{"/var/lib/oncelog", r.dir + "/data", "/etc/oncelog/cluster.secret", r.dir + "/cluster.secret"}
	// This cluster never starts. It only reserves the ports.
	ports, err := cluster.NewInProcess(cluster.Options{Dir: t.TempDir()})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, ports.Close()) })
	for i, n := range ports.Nodes() {
		host, here := fmt.Sprintf("10.0.0.%d", i+1), n.Addresses()
		replaced = append(replaced, host+":8080", here.HTTP, host+":7000", here.Raft, host+":7946", here.Gossip)
	}
	local := strings.NewReplacer(replaced...)
	r.run(t, r.shells[0], commands["oncelog secret new"])
	for i := range 3 {
		name, host := fmt.Sprintf("n%d", i+1), fmt.Sprintf("10.0.0.%d", i+1)
		node := strings.NewReplacer("n1", name, "10.0.0.1", host, host, "10.0.0.1").Replace(settings)
		require.NoError(t, os.WriteFile(filepath.Join(r.dir, name+".toml"), []byte(local.Replace(node)), 0o600))
		// With the default profile, a busy machine can cause an election, during which "oncelog status" fails.
		r.start(t, r.shells[i%len(r.shells)], "oncelog serve --raft-profile slow --config "+name+".toml\n")("press Ctrl-C")
	}
	for _, s := range r.shells {
		client := strings.ReplaceAll(local.Replace(commands["oncelog publish"]), "oncelog publish", "oncelog publish --timeout 2m")
		targets, _, found := strings.Cut(client, "oncelog status")
		require.True(t, found)
		said := r.run(t, s, targets+"until oncelog health; do sleep 0.1; done\n"+client)
		require.Regexp(t, `stored +order`, said)
	}
}

// The page of the cluster in containers asks for a token, which bin/oncelog prints.
func TestComposeMakesTheProgram(t *testing.T) {
	t.Parallel()
	steps, err := exec.CommandContext(t.Context(), "make", "-C", "../../..", "--dry-run", "compose").CombinedOutput()
	require.NoError(t, err, "%s", steps)
	require.Regexp(t, `go build .*-o bin/oncelog (?s:.*)containers up`, string(steps))
}
