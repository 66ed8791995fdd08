package acceptance

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/command"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

func TestRetentionSaysWhatItRemovesAndAsksOnATerminal(t *testing.T) {
	t.Parallel()
	address, log := startNode(t)
	publishSignups(t, log, 3)
	args := func(line string) []string { return strings.Fields("retention " + line + " --targets=" + address) }
	script := do(t, "", args("set other --max-age 60s")...)
	require.Equal(t, cli.ExitGood, script.status)
	require.Contains(t, script.err, "keeps events for 1 minute")

	tty, shown := openTerminal(t)
	answer := func(line, question, text string) int {
		ended := make(chan int, 1)
		go func() { ended <- command.Run(t.Context(), args(line), tty, tty, tty) }()
		require.Contains(t, strings.Join(strings.Fields(readUntil(t, shown, "[y/N]")), " "), question)
		_, err := shown.WriteString(text)
		require.NoError(t, err)
		return <-ended
	}
	require.Equal(t, cli.ExitFailed, answer("set --max-events 1", "about 2 events", "\n"))
	require.NotContains(t, good(t, "", args("")...), "(all others)")
	for _, unasked := range []string{"set signup --max-age 30d", "set --max-events 1", "set other --max-age 30s"} {
		require.Equal(t, cli.ExitGood, command.Run(t.Context(), args(unasked), tty, tty, tty))
	}
	require.Equal(t, cli.ExitFailed, answer("remove signup", "about 2 events", "\n"))
	require.Equal(t, cli.ExitGood, answer("remove signup", "about 2 events", "y\n"))
}

func TestAScriptOnATerminalWaitsBeforeARuleRemovesEvents(t *testing.T) {
	t.Parallel()
	testenv.SkipShort(t)
	address, log := startNode(t)
	publishSignups(t, log, 3)
	screen, wait := shellOnTerminal(t, `set -e; export ONCELOG_TARGETS=$1
		"$0" retention set other --max-age 12h; ! "$0" retention set signup --max-events 1`, address)
	question := readUntil(t, screen, "[y/N]")
	require.Contains(t, question, "about 2 events", "only the second rule is worth a question")
	require.NotContains(t, question, "Without an answer")
	press(t, screen, "\n")
	require.NoError(t, wait())
	require.NotContains(t, good(t, "", "retention", "--targets", address), "signup")
}
