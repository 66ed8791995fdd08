package acceptance

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
)

// commandsAt returns a function that runs a command line at a node.
func commandsAt(t *testing.T, url string) func(line string) result {
	return func(line string) result {
		return do(t, "", append(strings.Fields(line), "--timeout=1m", "--targets="+url)...)
	}
}

func TestTheCommandsShowAndProtectDelayedEvents(t *testing.T) {
	t.Parallel()
	url, _ := startNode(t)
	run := commandsAt(t, url)
	good(t, someEvents, "publish", "--targets", url)
	worker := startCommand(t, "consume", "reminders", "--delay=24h", "--timeout=1m", "--targets="+url, "--", "true")
	worker.err.Find(t, "press Ctrl-C to stop")
	require.Regexp(t, `(?s)delay +1d\n.*done up to +0\nto do +0\n.*next due +20`, run("consumers show reminders").out)
	list := run("consumers").out
	require.Contains(t, list, "The next event of reminders is due at 20")
	require.NotRegexp(t, ".{81}", list)
	require.Contains(t, run("consumers seek reminders last").err, "This skips the delayed events that reminders still has to do.")
	require.Contains(t, run("consumers remove reminders").err, "This drops the delayed events that reminders still has to do.")
	require.Contains(t, run("consume reminders --delay 366d").err, "--delay")

	require.Equal(t, "reminders is paused, and has 0 events to do\n", run("consumers pause reminders").out)
	second := startCommand(t, "consume", "reminders", "--delay=0", "--timeout=1m", "--targets="+url, "--", "true")
	second.err.Find(t, "press Ctrl-C to stop")
	require.Regexp(t, `(?s)to do +3\n.*has been paused for .*\n  oncelog consumers resume reminders\n`, run("consumers show reminders").out)
	require.Contains(t, run("consumers resume reminders").out, "reminders continues")
	await(t, cli.ExitGood, `done up to +3\n`, "consumers", "show", "reminders", "--targets="+url)
	require.Regexp(t, `(?s)consumer resumed.*another delay.*consumer paused|consumer paused.*another delay.*consumer resumed`, run("audit").out)
}

func TestARetriedLetterKeepsItsWebhookID(t *testing.T) {
	t.Parallel()
	url, _ := startNode(t)
	run := commandsAt(t, url)
	require.Equal(t, cli.ExitUsage, run("consumers dead retry").status)
	run(`publish --topic order {}`)
	ids := make(chan string, 2)
	var isFixed atomic.Bool
	receiver := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !isFixed.Swap(true) {
			w.WriteHeader(http.StatusInternalServerError)
		}
		ids <- r.Header.Get("Webhook-Id")
	}))
	defer receiver.Close()
	// With this name, the command for its list looks like the one for a retry.
	startCommand(t, "consume", "retry", "--attempts=1", "--timeout=1m", "--to", receiver.URL, "--targets="+url)
	await(t, cli.ExitGood, `the receiver answered 500`, "consumers", "dead", "retry", "--targets="+url)

	require.Contains(t, run("consumers dead retry retry").err, "give either the ids of the events or --all")
	require.Equal(t, "retry retries 0 events, and has 1 dead letter left\n", run("consumers dead retry retry 7").out)
	require.JSONEq(t, `{"retried": 1}`, run("consumers dead retry retry --all --output json").out)
	first := <-ids
	require.Equal(t, first, <-ids)
	await(t, cli.ExitGood, `(?s)to do +0\n.*dead letters +0\n`, "consumers", "show", "retry", "--targets="+url)
}

func TestApplyKeepsEachDelayBelowItsMaxAge(t *testing.T) {
	t.Parallel()
	url, _ := startNode(t)
	run := commandsAt(t, url)
	apply := func(delay, maxAge, flags string) result {
		text := "[retention.order]\nmax-age = '" + maxAge + "'\n"
		if delay != "" {
			text += "[consumer.reminders]\ntopic = ['order']\ndelay = " + delay + "\n"
		}
		return run("apply " + saveDefinitions(t, text) + " " + flags)
	}
	require.Equal(t, cli.ExitGood, apply("", "2d", "--allow-loss").status)
	require.Contains(t, apply("'3d'", "3d", "").err, "the rule for order would remove events before they are due")
	require.Contains(t, run("retention").out, "2d", "nothing has changed")

	for _, higher := range [][2]string{{"'3d'", "4d"}, {"'7d'", "8d"}} {
		got := apply(higher[0], higher[1], "")
		require.Equal(t, cli.ExitGood, got.status, got.err)
	}
	require.Contains(t, run("definitions").out, `delay = "7d"`)
	require.Contains(t, apply("", "7d", "--allow-loss").err, "it would remove events before the consumer reminders gets them")

	run("consumers pause reminders")
	require.Regexp(t, `(?s)LOSS.*waiting\s+events\s+earlier`, apply("'1d'", "8d", "").out)
	require.Equal(t, cli.ExitGood, apply("'1d'", "2d", "--allow-loss").status)
	require.Equal(t, cli.ExitGood, apply("0", "2d", "--allow-loss").status)
	require.Equal(t, "the cluster matches the file\n", apply("0", "2d", "").out)
	require.Contains(t, run("consumers").out, "reminders has been paused")
}
