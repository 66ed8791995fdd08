package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRetentionSaysWhatItRemovesAndAsksOnATerminal(t *testing.T) {
	t.Parallel()
	address, log := startNode(t)
	publishSignups(t, log, 3)
	args := func(line string) []string { return strings.Fields("retention " + line + " --targets=" + address) }
	script := do(t, "", args("set other --max-age 1m")...)
	require.Equal(t, exitGood, script.status)
	require.Contains(t, script.err, "keeps events for 1 minute")

	tty, shown := openTerminal(t)
	answer := func(line, question, text string) int {
		ended := make(chan int, 1)
		go func() { ended <- run(t.Context(), args(line), tty, tty, tty) }()
		require.Contains(t, strings.Join(strings.Fields(readUntil(t, shown, "[y/N]")), " "), question)
		_, err := shown.WriteString(text)
		require.NoError(t, err)
		return <-ended
	}
	require.Equal(t, exitFailed, answer("set --max-age 18m", "18 minutes", "\n"))
	require.Equal(t, exitFailed, answer("set --max-events 1", "about 2 events", "\n"))
	require.NotContains(t, good(t, "", args("")...), allTopics)
	for _, unasked := range []string{"set signup --max-age 30d", "set --max-events 1", "set other --max-age 1m --yes"} {
		require.Equal(t, exitGood, run(t.Context(), args(unasked), tty, tty, tty))
	}
	require.Equal(t, exitFailed, answer("remove signup", "about 2 events", "\n"))
	require.Equal(t, exitGood, answer("remove signup", "about 2 events", "y\n"))
}
