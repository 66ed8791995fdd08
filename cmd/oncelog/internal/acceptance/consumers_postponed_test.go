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

// failFirst lets a new consumer's first attempts at some events end with errors.
func failFirst(t *testing.T, log *client.Client, name string, results map[uint64]error) {
	t.Helper()
	consumer, err := log.Consumer(t.Context(), name, oncelog.ConsumerSettings{})
	require.NoError(t, err)
	consumer.Warn = func(error) {}
	for claim, err := range consumer.Claims(t.Context(), 0) {
		require.NoError(t, err)
		for id, result := range results {
			claim.Fail(id, result)
		}
		claim.Done()
		break
	}
}

func TestGetShowsWhatEachConsumerHasDone(t *testing.T) {
	t.Parallel()
	url, log := startNode(t)
	run := commandsAt(t, url)
	run(`publish --topic order --event-id A1 {"total":5}`)
	require.Contains(t, run("get 1 --jobs").err, "no consumer selects event 1")
	require.JSONEq(t, "[]", run("get 1 --jobs --json").out)
	event := run("get 1 --json").out

	failFirst(t, log, "mail", map[uint64]error{1: oncelog.GiveUp(errors.New("no \x1b[2J address"))})
	failFirst(t, log, "remind", map[uint64]error{1: oncelog.Postpone(time.Date(2200, 2, 1, 9, 0, 0, 0, time.UTC))})
	failFirst(t, log, "ship", nil)
	for name, settings := range map[string]oncelog.ConsumerSettings{
		"audit": {}, "large": {Where: []string{"total>100"}}, "refunds": {Topics: []string{"refund"}},
	} {
		_, err := log.Consumer(t.Context(), name, settings)
		require.NoError(t, err)
	}
	shown := run("get order A1")
	require.Empty(t, shown.err)
	require.Regexp(t, `}

consumer  state      due                   failed
audit     waiting
mail      dead                             1 attempt
remind    postponed  2200-02-01T09:00:00Z
ship      done

mail: no [^\x1b]* address
$`, shown.out)
	require.Equal(t, event, run("get 1 --json").out)
	require.JSONEq(t, `[
		{"consumer": "audit", "id": 1, "state": "waiting", "attempts": 0},
		{"consumer": "mail", "id": 1, "state": "dead", "attempts": 1, "reason": "no \u001b[2J address"},
		{"consumer": "remind", "id": 1, "state": "postponed", "attempts": 0, "due_at": "2200-02-01T09:00:00Z"},
		{"consumer": "ship", "id": 1, "state": "done", "attempts": 0}]`, run("get 1 --jobs --json").out)
}

func TestErasingACustomerCoversEventsThatRetentionHasRemoved(t *testing.T) {
	t.Parallel()
	url, log := startNode(t)
	run := commandsAt(t, url)
	run(`publish --topic order {"customer":"acme"}`)
	run(`publish --topic order {"customer":"bolt"}`)
	failFirst(t, log, "mail", map[uint64]error{1: oncelog.GiveUp(errors.New("ann@acme.example has bounced"))})
	const erase = "erase --where customer=acme --meters --yes --wait"
	require.NotContains(t, run(erase+" --dry-run").out, "retention")
	run("retention set order --max-events 1 --yes")
	await(t, cli.ExitFailed, "retention", "get", "1", "--targets="+url)
	require.Contains(t, run("consumers dead mail").out, "ann@")

	erased := run(erase)
	require.Equal(t, cli.ExitGood, erased.status, erased.err)
	require.Contains(t, erased.out, "the remains of all events")
	require.NotContains(t, run("consumers dead mail").out, "ann@")
	state, err := log.ConsumerState(t.Context(), "mail")
	require.NoError(t, err)
	require.Equal(t, 1, state.Dead, "the job was never done")
}
