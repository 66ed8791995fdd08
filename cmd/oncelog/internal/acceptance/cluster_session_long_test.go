//go:build long

package acceptance

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// The tests in this file need nodes that are much faster than a slow one, so "make test-long" runs them alone.

// The README's commands print its lines, with other numbers. The directory was first used without links.
func TestTheSessionOfTheReadme(t *testing.T) {
	testenv.Slow(t)
	dir := t.TempDir()
	plain := startCommand(t, append([]string{"cluster", "--data-dir", dir}, freePorts...)...)
	plain.err.Find(t, "press Ctrl-C")
	require.Equal(t, cli.ExitGood, plain.end())

	readme, err := os.ReadFile(repository + "/README.md")
	require.NoError(t, err)
	shown := regexp.MustCompile("```console\n> ([^`]*)\n```").FindAllStringSubmatch(string(readme), -1)
	require.Len(t, shown, 2)
	p := startSession(t, "--data-dir", dir)
	number := regexp.MustCompile(`[1-9][\d,]*`)
	for step := range strings.SplitSeq(shown[0][1]+"\n> "+shown[1][1], "\n> ") {
		command, output, _ := strings.Cut(step, "\n")
		pattern := number.ReplaceAllLiteralString(regexp.QuoteMeta(output), number.String())
		pattern = strings.ReplaceAll(pattern, "\n", "(?s:.*)") // the README leaves out lines that only some runs print
		p.enter(command, pattern)
	}
	p.enter("status", "n4, n5 and n6 vote\nthe load is on")
	require.Equal(t, cli.ExitGood, p.quit())

	// The founders' directories are still there, but only their successors have votes.
	p = startSession(t, "--data-dir", dir)
	p.enter("add", "n7 has joined")
	p.enter("status", `n7 +stand-by(?s:.*)n4, n5 and n6 vote`)
	p.enter("check", `from 4 of 4 nodes\n.*\nGOOD`)
	require.Equal(t, cli.ExitGood, p.quit())
}

func TestSlowExplainsWhyTheLeaderStays(t *testing.T) {
	testenv.Slow(t)
	dir := t.TempDir()
	config := filepath.Join(dir, "oncelog.toml")
	require.NoError(t, os.WriteFile(config, []byte("disable-slow-handover = true\n"), 0o600))
	p := startSession(t, "--data-dir", dir, "--config", config)
	p.enter("slow leader", "no handover.*disable-slow-handover")
	status := p.enter("status", `, slow(?s:.*)the load is off`)
	follower := regexp.MustCompile(`(n\d) +follower `).FindStringSubmatch(status)
	require.NotNil(t, follower, status)
	p.enter("slow "+follower[1], "is a follower, so there is no handover")
	p.enter("slow leader", "every majority has a slow node")
	p.enter("heal", "up to date")
	require.NotContains(t, p.enter("status", "the load is off"), "slow")
	require.Equal(t, cli.ExitGood, p.quit())
}
