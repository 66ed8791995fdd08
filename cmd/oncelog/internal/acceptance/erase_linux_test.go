package acceptance

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/command"
)

func TestEraseAsksOnATerminal(t *testing.T) {
	t.Parallel()
	address, log := startNode(t)
	publishSignups(t, log, 1)
	tty, shown := openTerminal(t)
	answer := func(text string) int {
		ended := make(chan int, 1)
		go func() {
			ended <- command.Run(t.Context(), []string{"erase", "1", "--targets=" + address}, tty, tty, tty)
		}()
		require.Contains(t, readUntil(t, shown, "[y/N]"), `{"user":{"id":1}}`)
		_, err := shown.WriteString(text)
		require.NoError(t, err)
		return <-ended
	}
	require.Equal(t, cli.ExitFailed, answer("\n"))
	_, err := log.Event(t.Context(), 1)
	require.NoError(t, err)
	require.Equal(t, cli.ExitGood, answer("y\n"))
	_, err = log.Event(t.Context(), 1)
	require.ErrorIs(t, err, oncelog.ErrErased)
}

func TestExportEraseAsksOnATerminal(t *testing.T) {
	t.Parallel()
	dir := earlierExport(t, "0.7.0")
	tty, shown := openTerminal(t)
	for _, c := range []struct {
		answer, left string
		status       int
	}{{"\n", "1 2 3 4 5 6 7", cli.ExitFailed}, {"y\n", "2 3 5 6 7", cli.ExitGood}} {
		ended := make(chan int, 1)
		go func() {
			ended <- command.Run(t.Context(), []string{"export", "erase", dir, "--where=user=ann"}, tty, tty, tty)
		}()
		require.Regexp(t, `(?s)"ann".*"ann".*erases 2 events from 2 files`, readUntil(t, shown, "[y/N]"))
		_, err := shown.WriteString(c.answer)
		require.NoError(t, err)
		require.Equal(t, c.status, <-ended)
		require.Equal(t, c.left, positionsIn(exportedText(t, dir)))
	}
}
