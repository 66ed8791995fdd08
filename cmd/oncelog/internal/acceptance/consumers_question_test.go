package acceptance

import (
	"errors"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/httpapi/client"
)

func TestSeekAndRemoveAskBeforeTheyDropJobs(t *testing.T) {
	t.Parallel()
	url, log := startNode(t)
	good(t, someEvents, "publish", "--targets", url)
	create := func() *client.Consumer {
		mailer, err := log.Consumer(t.Context(), "mailer", oncelog.ConsumerSettings{})
		require.NoError(t, err)
		return mailer
	}
	words := func(line string) []string { return strings.Fields("consumers " + line + " --targets " + url) }
	state := func() oncelog.Consumer {
		s, err := log.ConsumerState(t.Context(), "mailer")
		require.NoError(t, err)
		return s
	}
	asks := func(line, warning string) {
		t.Helper()
		before := state()
		got := do(t, "", words(line)...)
		require.Equal(t, cli.ExitUsage, got.status, line)
		require.Contains(t, strings.Join(strings.Fields(got.err), " "), warning+" To confirm, add --yes")
		require.Equal(t, before.Done, state().Done)
	}

	mailer := create()
	asks("seek mailer last", "This skips the 3 events that mailer still has to do.")
	asks("seek mailer 2200-01-01", "mailer still has 3 events to do, and this skips everything up to event 3.")
	asks("seek mailer 1", "mailer still has 3 events to do, and this skips everything up to event 1.")
	asks("remove mailer", "This drops the 3 events that mailer still has to do.")

	for claim, err := range mailer.Claims(t.Context(), 1) {
		require.NoError(t, err)
		claim.Fail(1, oncelog.GiveUp(errors.New("no such address")))
		claim.Done()
		break
	}
	asks("remove mailer", "This drops the 2 events that mailer still has to do, and its 1 dead letter.")
	good(t, "", words("seek mailer 1")...) // It stays where it is.
	good(t, "", words("seek mailer last --yes")...)
	good(t, "", words("seek mailer last")...) // Nothing is waiting.
	asks("remove mailer", "This drops the 1 dead letter of mailer.")
	require.Contains(t, good(t, "", words("seek mailer 0")...), "That includes 1 former dead letter.")
	good(t, "", words("remove mailer --yes")...)

	create()
	good(t, "", words("seek mailer last --yes")...)
	good(t, "", words("seek mailer 0")...) // Going back drops nothing.
	good(t, "", words("seek mailer last --yes")...)
	good(t, "", words("remove mailer")...)
}
