package acceptance

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/httpapi/client"
)

func TestTheCommandsRunAndDropPostponedEvents(t *testing.T) {
	t.Parallel()
	url, log := startNode(t)
	run, target := commandsAt(t, url), "--targets="+url
	good(t, someEvents, "publish", target)
	jobs, err := log.Consumer(t.Context(), "jobs", oncelog.ConsumerSettings{})
	require.NoError(t, err)
	jobs.Warn = func(error) {}
	for claim, err := range jobs.Claims(t.Context(), 0) {
		require.NoError(t, err)
		claim.Postpone(1, time.Now().Add(time.Hour))
		claim.Fail(2, oncelog.GiveUp(errors.New("no address")))
		claim.Fail(3, oncelog.GiveUp(errors.New("no address")))
		claim.Done()
		break
	}
	require.NoError(t, jobs.RunDead(t.Context(), func(_ context.Context, e client.Delivery) error {
		if e.ID == 2 {
			return oncelog.Postpone(time.Now().Add(time.Hour))
		}
		return errors.New("still no address")
	}))
	await(t, cli.ExitGood, `failing +postponed +topics\njobs .* 1 +0 +2 +\*\n`, "consumers", target)
	require.Contains(t, run("consumers remove jobs").err, "This drops the 2 postponed events and 1 dead letter of jobs.")

	require.Equal(t, cli.ExitUsage, run("consumers dead remove jobs 3 --all").status)
	require.Equal(t, "removed 1 dead letter of jobs\n", run("consumers dead remove jobs --all").out)
	require.Equal(t, "2 is removed\n", run("consumers dead remove jobs 2").out)
	require.Equal(t, "jobs retries 1 event, and has 0 dead letters left\n", run("consumers dead retry jobs 1").out)

	// The command ignores SIGTERM, and its first attempt would never end.
	const script = `trap "" TERM; test $ONCELOG_ATTEMPT != 1 || sleep 3600`
	worker := startCommand(t, "consume", "jobs", target, "--job-timeout=1s", "--", "sh", "-c", script)
	worker.err.Find(t, `event 1 failed, attempt 1: the handler exceeded its time limit of 1s`)
	require.Equal(t, cli.ExitGood, worker.end())
	require.Contains(t, run("consume jobs --job-timeout=1s --to=http://127.0.0.1:1").err, "--job-timeout needs a command")
}

// An old worker restarts while its consumer has nothing to do.
func TestOutdatedTopicsDoNotNarrowAConsumer(t *testing.T) {
	t.Parallel()
	url, log := startNode(t)
	old := oncelog.ConsumerSettings{Topics: []string{"order"}}
	_, err := log.Consumer(t.Context(), "mailer", oncelog.ConsumerSettings{Topics: []string{"order", "refund"}})
	require.NoError(t, err)
	_, err = log.Consumer(t.Context(), "mailer", old)
	require.ErrorIs(t, err, oncelog.ErrRefused)
	require.Contains(t, commandsAt(t, url)("consume mailer --topic=order").err, "would no longer get the events of the topic refund")

	changed, err := log.Consumer(t.Context(), "mailer", old, client.ChangeTopics())
	require.NoError(t, err)
	require.Equal(t, old.Topics, changed.Topics)
	good(t, "", "apply", saveDefinitions(t, "[consumer.mailer]\ntopic = [\"invoice\"]\n"), "--allow-loss", "--targets="+url)
}
