//go:build long

package acceptance

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
)

// These patterns find the commands and the output of a worked example.
const (
	commandsBlock = "```sh\n([^`]*)```"
	outputBlock   = "```text\n([^`]*)```"
)

func TestTheManualRewindsAndResumesAnExport(t *testing.T) {
	t.Parallel()
	to, dir, here := t.TempDir(), t.TempDir(), t.TempDir()
	export := "export --topic usage --dir " + filepath.Join(here, "lake/usage")
	old := startBackedUp(t, t.TempDir(), to)
	old.publishUsage(1, 51000)
	old.run(export)
	old.publishUsage(51001, 52000)
	before := time.Now().Format(time.RFC3339Nano)
	old.run("erase 51501-51600 --yes")
	old.publishUsage(52001, 52310)
	require.Contains(t, old.run(export), "1,210 events")
	old.awaitCopied("52,310")
	require.Equal(t, cli.ExitGood, old.end())
	good(t, "", "backup", "restore", "--from", to, "--data-dir", dir, "--until", before)
	undone := startBackedUp(t, dir, to)
	undone.publishUsage(52001, 52310)

	commands := findInSection(t, "docs/recovery.md", "Rewind an export", commandsBlock)
	outputs := findInSection(t, "docs/recovery.md", "Rewind an export", outputBlock)
	requirePrinted(t, here, undone.environment(), commands[0], outputs[0])

	undone.publishUsage(52311, 52400)
	require.NoError(t, os.Remove(filepath.Join(here, "lake/usage/.oncelog-export.state")))
	commands = findInSection(t, "docs/export.md", "When an export stops", commandsBlock)
	outputs = findInSection(t, "docs/export.md", "When an export stops", outputBlock)
	const shortened = "oncelog export --topic usage --dir lake/usage 2>&1 | sed 's/;.*/; …/'"
	requirePrinted(t, here, undone.environment(), shortened, outputs[0])
	requirePrinted(t, here, undone.environment(), commands[0], outputs[1])
}

func TestTheManualCallsARestoreOff(t *testing.T) {
	t.Parallel()
	to, oldDir, restoredDir, here := t.TempDir(), t.TempDir(), t.TempDir(), t.TempDir()
	old := startBackedUp(t, oldDir, to)
	old.publishUsage(1, 2)
	before := time.Now().Format(time.RFC3339Nano)
	old.run("erase 1 --yes")
	old.publishUsage(3, 3)
	old.awaitCopied("3")
	require.Equal(t, cli.ExitGood, old.end())
	good(t, "", "backup", "restore", "--from", to, "--data-dir", restoredDir, "--until", before)
	require.Equal(t, cli.ExitGood, startBackedUp(t, restoredDir, to).end())
	old = startBackedUp(t, oldDir, to)

	commands := findInSection(t, "docs/recovery.md", "Call a restore off", commandsBlock)
	outputs := findInSection(t, "docs/recovery.md", "Call a restore off", outputBlock)
	folderName := regexp.MustCompile(`[0-9]+T[^ ]+`) // differs in each run
	inspect := strings.ReplaceAll(strings.TrimSpace(commands[0]), "/mnt/backups/oncelog", to)
	inspect += fmt.Sprintf(" | sed -E 's/%s//'", folderName)
	requirePrinted(t, here, old.environment(), inspect, folderName.ReplaceAllString(outputs[0], ""))
	requirePrinted(t, here, old.environment(), strings.TrimSpace(commands[1])+" >/dev/null", "")
	old.awaitCopied("4")
	requirePrinted(t, here, old.environment(), inspect, folderName.ReplaceAllString(outputs[1], ""))
	require.Contains(t, restoreOf(t, to), "through position 4,")
}

// publishUsage publishes an event for each number from first to last.
func (b *backedUp) publishUsage(first, last int) {
	var lines strings.Builder
	for n := first; n <= last; n++ {
		fmt.Fprintf(&lines, "{\"n\":%d}\n", n)
	}
	good(b.t, lines.String(), "publish", "-", "--topic", "usage", "--event-id-from", "n", "--targets", b.url)
}

// environment returns the variables for a shell whose command oncelog reaches this node.
func (b *backedUp) environment() []string {
	program, err := os.Executable()
	require.NoError(b.t, err)
	bin := b.t.TempDir()
	require.NoError(b.t, os.Symlink(program, filepath.Join(bin, "oncelog")))
	return append(os.Environ(), "PATH="+bin+":"+os.Getenv("PATH"), "ONCELOG_TARGETS="+b.url)
}
