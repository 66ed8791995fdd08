package main

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/httpapi/inbox"
)

func delivery() client.Delivery {
	at := time.Date(2026, 1, 1, 10, 0, 0, 5, time.UTC)
	e := oncelog.Event{Topic: "order", EventID: "a b", Timestamp: at, Source: "shop", Payload: []byte(`{"name":"<é>"}`)}
	return client.Delivery{Record: oncelog.Record{ID: 54107, Event: e, ProcessedAt: at}, Lane: 3, Attempt: 2, Claim: 912}
}

const deliveryJSON = `{"id":54107,"topic":"order","event_id":"a b","timestamp":"2026-01-01T10:00:00.000000005Z","source":"shop","payload":{"name":"<é>"},"processed_at":"2026-01-01T10:00:00.000000005Z"}`

// newWorker returns a worker that runs a shell script.
func newWorker(script string) (w *worker, out, said *outputBuffer) {
	out, said = new(outputBuffer), new(outputBuffer)
	return &worker{
		Console: &console.Console{Out: out, Err: said}, command: []string{"sh", "-c", script},
		stdout: &sharedOutput{out: out, stop: func(error) {}},
	}, out, said
}

func TestACommandGetsTheEvent(t *testing.T) {
	t.Parallel()
	w, out, _ := newWorker(`cat; echo "$ONCELOG_ID $ONCELOG_TOPIC $ONCELOG_EVENT_ID $ONCELOG_LANE $ONCELOG_ATTEMPT $ONCELOG_CLAIM"`)
	require.NoError(t, w.execute(t.Context(), delivery()))
	require.Equal(t, []string{deliveryJSON, "54107 order a b 3 2 912", ""}, strings.Split(out.String(), "\n"))
}

// The reason for a failure is the last line that the command has written, or else how the command
// ended.
func TestACommandFails(t *testing.T) {
	t.Parallel()
	for script, reason := range map[string]string{
		`echo connecting >&2; printf 'no such\taddress \n\n' >&2; exit 3`: "no such\taddress",
		`printf 'half a line' >&2; exit 1`:                                "half a line",
		`echo to standard output; exit 4`:                                 "exit status 4",
		`kill -9 $$`:                                                      "signal: killed",
	} {
		w, _, said := newWorker(script)
		require.EqualError(t, w.execute(t.Context(), delivery()), reason)
		if strings.Contains(script, "connecting") {
			require.Equal(t, "connecting\nno such\taddress \n\n", said.String(), "the user sees it, too")
		}
	}
}

// When another worker has taken over, the command and its children are told to stop.
func TestACommandEndsWithItsClaim(t *testing.T) {
	t.Parallel()
	w, out, _ := newWorker(`trap 'echo told; exit 1' TERM; sh -c 'echo ready; exec sleep 100' & wait`)
	ctx, lose := context.WithCancelCause(t.Context())
	ended := make(chan error)
	go func() { ended <- w.execute(ctx, delivery()) }()
	out.find(t, "ready")
	lose(oncelog.ErrClaimLost)
	require.Error(t, <-ended)
	require.Equal(t, "ready\ntold\n", out.String())
}

// If a command is missing for a moment, as during a deploy, that doesn't count as an attempt.
func TestACommandThatCannotStartUsesNoAttempt(t *testing.T) {
	t.Parallel()
	program := filepath.Join(t.TempDir(), "sh")
	w, _, _ := newWorker("")
	w.command = []string{program, "-c", "true"}
	notTried := func(reason string) {
		t.Helper()
		var attempt *oncelog.AttemptError
		require.ErrorAs(t, w.execute(t.Context(), delivery()), &attempt)
		require.Equal(t, oncelog.AttemptError{Err: attempt.Err, Pause: startPause}, *attempt)
		require.Regexp(t, "^the command can't start: .*"+reason, attempt.Error())
	}
	notTried("no such file or directory")
	require.NoError(t, os.WriteFile(program, []byte("#!/bin/sh\n"), 0o600))
	notTried("permission denied")
	require.NoError(t, os.Remove(program))
	require.NoError(t, os.Symlink("/bin/sh", program))
	require.NoError(t, w.execute(t.Context(), delivery()))
}

// Only the command's own exit status counts. What it leaves in the background keeps running, and
// can still write.
func TestACommandLeavesAChildInTheBackground(t *testing.T) {
	t.Parallel()
	signal := filepath.Join(t.TempDir(), "go")
	child := `{ until test -e ` + signal + `; do sleep 0.01; done; echo late; echo "late error" >&2; echo end; }`
	for status, reason := range map[string]string{"0": "", "3": "the reason"} {
		w, out, said := newWorker(child + ` <&0 & echo early; echo "the reason" >&2; exit ` + status)
		e := delivery()
		e.Payload = []byte(`"` + strings.Repeat("x", 1<<20) + `"`) // Nobody reads it.
		// The child waits for the signal, but the command ends anyway.
		err := w.execute(t.Context(), e)
		if reason == "" {
			require.NoError(t, err)
		} else {
			require.EqualError(t, err, reason)
		}
		require.Equal(t, "early\n", out.String())
		require.Equal(t, "the reason\n", said.String())
		require.NoError(t, os.WriteFile(signal, nil, 0o600))
		out.find(t, "early\nlate\nend\n")
		said.find(t, "the reason\nlate error\n")
		require.NoError(t, os.Remove(signal))
	}
}

// An inbox accepts the webhooks of consume, and each response has its own consequence.
func TestWebhooksOfConsume(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	secret := filepath.Join(dir, "hook.key")
	require.NoError(t, os.WriteFile(secret, []byte("whsec_b3RoZXI=\n"), 0o600))
	box := inbox.Inbox{Name: "box", Scheme: inbox.Standard, SecretFile: secret, Topic: "hooks"}
	var got http.Header // of the last request, and its body
	var body []byte
	mux := http.NewServeMux()
	mux.HandleFunc("/good", func(w http.ResponseWriter, r *http.Request) {
		got = r.Header
		body, _ = io.ReadAll(r.Body)
		w.WriteHeader(http.StatusAccepted)
	})
	mux.Handle("/moved", http.RedirectHandler("/good", http.StatusTemporaryRedirect))
	mux.HandleFunc("/busy", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Retry-After", "120")
		w.WriteHeader(http.StatusServiceUnavailable)
	})
	mux.HandleFunc("/silent", func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		<-r.Context().Done()
	})
	receiver := httptest.NewServer(mux)
	defer receiver.Close()
	send := func(to string, o consumeOptions) error {
		o.to, o.secretFile, o.concurrency = receiver.URL+to, secret, 1
		h, err := newWebhook(&o)
		require.NoError(t, err)
		defer h.http.CloseIdleConnections()
		return h.send(t.Context(), delivery())
	}
	patient := consumeOptions{clientOptions: clientOptions{timeout: time.Minute}}
	for format, want := range map[string][2]string{
		formatOncelog:     {"application/json", `{"type":"order","timestamp":"2026-01-01T10:00:00.000000005Z","data":` + deliveryJSON + `}`},
		formatCloudEvents: {"application/cloudevents+json", `{"specversion":"1.0","id":"a b","source":"shop","type":"order","time":"2026-01-01T10:00:00.000000005Z","data":{"name":"<é>"}}`},
	} {
		patient.format = format
		require.NoError(t, send("/good", patient))
		e, err := box.Event(got, body, time.Now())
		require.NoError(t, err)
		require.Equal(t, "54107", e.EventID)
		require.Equal(t, want, [2]string{got.Get("Content-Type"), string(body)})
	}
	require.EqualError(t, send("/moved", patient), "the receiver answered 307 Temporary Redirect")
	two := 2 * time.Minute
	var attempt *oncelog.AttemptError
	require.ErrorAs(t, send("/busy", patient), &attempt)
	require.Equal(t, oncelog.AttemptError{Err: attempt.Err, Retry: &two}, *attempt)
	hasty := consumeOptions{clientOptions: clientOptions{timeout: 50 * time.Millisecond}}
	// On a busy machine, the time can run out before there is a connection.
	require.EventuallyWithT(t, func(t *assert.CollectT) {
		assert.EqualError(t, send("/silent", hasty), "no answer for 50ms")
	}, time.Minute, time.Millisecond)
}

// A command fails for one event. The event becomes a dead letter, and a person handles it.
func TestConsumeAndConsumers(t *testing.T) {
	t.Parallel()
	node := startCommand(t, serveArgs(filepath.Join(t.TempDir(), "n1"))...)
	target := "--targets=" + node.err.find(t, `n1 serves (http://[0-9.:]+);`)
	require.Contains(t, good(t, "", "consumers", target), "There are no consumers.")
	good(t, someEvents, "publish", target)

	const script = `echo "did $ONCELOG_ID"; test $ONCELOG_ID != 1 || { echo no such address >&2; exit 1; }`
	mailer := startCommand(t, "consume", "mailer", target, "--topic", "a", "--attempts", "1", "--", "sh", "-c", script)
	mailer.err.find(t, `mailer has 2 events to do, from event 1 on; press Ctrl-C to stop\n`)
	mailer.err.find(t, `no such address\nevent 1 failed, attempt 1 of 1: no such address; it is a dead letter now\n`)
	mailer.out.find(t, `did 3\n`)
	require.Equal(t, exitGood, mailer.end())
	require.Equal(t, "did 1\ndid 3\n", mailer.out.String())

	require.Regexp(t, `(?s)key +event_id\n.*attempts +1\n.*to do +0\n.*No worker is processing events`, good(t, "", "consumers", "show", "mailer", target))
	// The list may be slightly old, but not older than what was just shown.
	require.Equal(t, "name    to do  oldest  dead  failing  topics\nmailer  0      -       1     0        a\n", good(t, "", "consumers", target))
	require.Contains(t, good(t, "", "consumers", "show", "mailer", target, "--output", "json"), `"claims":[]`)
	require.Regexp(t, `\n 1  a +1  20[0-9TZ:-]+  no such address\n$`, good(t, "", "consumers", "dead", "mailer", target))
	require.Contains(t, good(t, "", "consumers", "dead", "mailer", target, "--output", "json"), `"reason":"no such address"`)
	require.Equal(t, "1 is removed\n", good(t, "", "consumers", "dead", "remove", "mailer", "1", target))
	require.NotContains(t, good(t, "", "consumers", "dead", "mailer", target), "no such address")

	require.Equal(t, "mailer continues after event 2, and has 1 to do\n", good(t, "", "consumers", "seek", "mailer", "2", target))
	shown := startCommand(t, "consume", "mailer", target, "--output", "json")
	shown.out.find(t, `^{"id":3,.*}\n`)
	require.Equal(t, exitGood, shown.end())
	require.Equal(t, "mailer continues after event 3, and has 0 to do\n", good(t, "", "consumers", "seek", "mailer", "last", target))
	fixed := do(t, "", "consume", "mailer", target, "--lanes", "3")
	require.Equal(t, exitFailed, fixed.status)
	require.Contains(t, fixed.err, "lanes")

	require.Equal(t, "mailer is removed\n", good(t, "", "consumers", "remove", "mailer", target))
	require.Contains(t, do(t, "", "consumers", "show", "mailer", target).err, `there is no consumer "mailer"`)
}

// Without a limit, an event is retried until it is done. That is the default, and --attempts 0
// means the same.
func TestAttemptsWithoutALimit(t *testing.T) {
	t.Parallel()
	for flag, want := range map[string]int{"--attempts=0": oncelog.NoLimit, "--attempts=7": 7, "--lanes=3": 0} {
		var o consumeOptions
		cmd := &cobra.Command{}
		o.declare(cmd.Flags())
		require.NoError(t, cmd.ParseFlags([]string{flag}))
		_, err := o.check(&console.Console{}, cmd, []string{"mailer"})
		require.NoError(t, err)
		require.Equal(t, want, o.settings.MaxAttempts, flag)
	}
	half := 30 * time.Minute
	for _, c := range []struct {
		limit, attempt int
		err            error
		says           string
	}{
		{oncelog.NoLimit, 6, errors.New("timeout"), "event 54107 failed, attempt 6: timeout; next attempt in 32s\n"},
		{oncelog.NoLimit, 700, errors.New("timeout"), "event 54107 failed, attempt 700: timeout; next attempt in 1m\n"},
		{oncelog.NoLimit, 1, oncelog.RetryAfter(errors.New("busy"), half), "event 54107 failed, attempt 1: busy; next attempt in 30m\n"},
		{0, 1, oncelog.GiveUp(errors.New("never")), "event 54107 failed, attempt 1: never; it is a dead letter now\n"},
		{5, 2, errors.New("timeout"), "event 54107 failed, attempt 2 of 5: timeout; next attempt in 2s\n"},
		{5, 5, errors.New("timeout"), "event 54107 failed, attempt 5 of 5: timeout; it is a dead letter now\n"},
		{100, 90, errors.New("timeout"), "event 54107 failed, attempt 90 of 100: timeout; next attempt in 4m16s\n"},
		{5, 5, oncelog.NotTried(errors.New("busy"), time.Minute), "event 54107 was not tried, and this worker pauses for 1m: busy\n"},
	} {
		w, _, said := newWorker("")
		w.attempts = c.limit
		e := delivery()
		e.Attempt = c.attempt
		w.sayFailed(e, c.err)
		require.Equal(t, c.says, said.String())
	}
}

// A command fails without a limit of attempts, so its event stays visible and is retried. Someone
// skips it, and later processes the dead letters. A second service can't take the consumer over by
// accident.
func TestFailingEventsAndDeadLetters(t *testing.T) {
	t.Parallel()
	node := startCommand(t, serveArgs(filepath.Join(t.TempDir(), "n1"))...)
	target := "--targets=" + node.err.find(t, `n1 serves (http://[0-9.:]+);`)
	good(t, someEvents, "publish", target)
	fails := []string{"--", "sh", "-c", "test $ONCELOG_ID != 1 || { echo no such address >&2; exit 1; }"}

	mailer := startCommand(t, append([]string{"consume", "mailer", target, "--topic", "a"}, fails...)...)
	mailer.err.find(t, `event 1 failed, attempt 2: no such address; next attempt in 2s\n`)
	other := do(t, "", "consume", "mailer", target, "--topic", "b", "--", "true")
	require.Equal(t, exitFailed, other.status)
	require.Regexp(t, `another worker uses the consumer mailer: it asked for events \d+s ago, and would no longer get those of the topic a\.`, other.err)
	await(t, exitGood, `mailer +1 +\S+ +0 +1 +a\n`, "consumers", target) // The list may be a moment old.
	require.Regexp(t, `(?s)attempts +until the event is done\n.*failing +1\n.*\n +1 +\d+ +(in \d+s|now) +0 +no such address\n`, good(t, "", "consumers", "show", "mailer", target))
	require.Equal(t, "1 is removed\n", good(t, "", "consumers", "dead", "remove", "mailer", "1", target))
	await(t, exitGood, `mailer +0 +- +0 +0 +a\n`, "consumers", target)
	require.Equal(t, exitGood, mailer.end())
	wider := startCommand(t, "consume", "mailer", target, "--topic", "b", "--change-topics", "--", "true")
	wider.err.find(t, "events to do")
	require.Equal(t, exitGood, wider.end())

	strict := startCommand(t, append([]string{"consume", "strict", target, "--attempts", "1"}, fails...)...)
	strict.err.find(t, "it is a dead letter now")
	require.Equal(t, exitGood, strict.end())
	again := do(t, "", append([]string{"consume", "strict", target, "--dead"}, fails...)...)
	require.Equal(t, exitFailed, again.status)
	require.Contains(t, again.err, "event 1 failed again, attempt 2: no such address; it is still a dead letter\noncelog: dead letters done: 0 of 1; to see the others, run: oncelog consumers dead strict\n")
	require.Equal(t, "dead letters done: 1 of 1\n", do(t, "", "consume", "strict", target, "--dead", "--", "true").err)
}

// If nobody reads its output, consume ends in an orderly way, and gives back the event.
func TestConsumeWithoutAReader(t *testing.T) {
	t.Parallel()
	node := startCommand(t, serveArgs(filepath.Join(t.TempDir(), "n1"))...)
	target := "--targets=" + node.err.find(t, `n1 serves (http://[0-9.:]+);`)
	good(t, someEvents, "publish", target)
	var said outputBuffer
	require.Equal(t, exitFailed, run(t.Context(), []string{"consume", "mailer", target}, strings.NewReader(""), failingWriter{}, &said))
	require.Contains(t, said.String(), "the output is incomplete")
	shown := startCommand(t, "consume", "mailer", target)
	shown.out.find(t, `(?s)^1 .*\n2 .*\n3 `)
	require.Equal(t, exitGood, shown.end())
}

func TestBadUseOfConsume(t *testing.T) {
	t.Parallel()
	for want, args := range map[string]string{
		"give the consumer a name":                                     "consume",
		"give the consumer a name, such":                               "consume -- cat",
		`a command comes after --, as in "oncelog consume a -- cat x"`: "consume a cat x",
		`as in "oncelog consume a -- echo '$X'"`:                       "consume a echo $X",
		"a/b\" must have 1 to 64 letters":                              "consume a/b",
		"give a command or --to, not both":                             "consume a --to http://x -- cat",
		"--to: must be a URL such as":                                  "consume a --to http://127.0.0.1:/x",
		"--secret-file: the secret's file cannot be read":              "consume a --to http://x --secret-file /nowhere",
		"--secret-file needs --to":                                     "consume a --secret-file x",
		"--sql needs a database, such as --to postgres://":             "consume a --sql x --to http://x",
		"--table needs a database":                                     "consume a --table x",
		"give --table or --sql, not both":                              "consume a --to postgres://x --sql x --table x",
		"--allow-no-rows needs --sql":                                  "consume a --to postgres://x --allow-no-rows",
		"--table \"a.b.c\": must be a table or schema.table":           "consume a --to postgres://x --table a.b.c",
		"--sql: open /nowhere: no such file":                           "consume a --to postgres://x --sql @/nowhere",
		"--concurrency: leave it out":                                  "consume a --to postgres://x --concurrency 2",
		"the statement: there is no parameter @x; the parameters are":  "consume a --to postgres://x --sql SELECT(@x)",
		"the URL of the database: write the characters":                "consume a --to postgres://a:b@c@x",
		"--concurrency 0: must be 1 or more":                           "consume a --concurrency 0",
		"the command cannot be run":                                    "consume a -- no-such-command",
		"--lanes: must be 1 to 256":                                    "consume a --lanes 257",
		"--key: must be event_id":                                      "consume a --key customer_id",
		"--attempts: must be 1 to 100":                                 "consume a --attempts 101",
		`to look at the dead letters, run "oncelog consumers dead a"`:  "consume a --dead",
		"--topic: leave it out, because --dead":                        "consume a --dead --topic b -- cat",
		"--attempts: leave it out, because --dead":                     "consume a --dead --attempts 0 -- cat",
		"--after \"x\": must be the id of an event":                    "consume a --after x",
		`unknown command "sho"; did you mean show?`:                    "consumers sho",
		"give the consumer's name":                                     "consumers remove",
		"the position to continue after":                               "consumers seek a",
		`"first": must be the id of an event, 0 for the first one`:     "consumers seek a first",
		`"x" is not the id of an event`:                                "consumers dead remove a x",
	} {
		f := do(t, "", strings.Fields(args)...)
		require.Equal(t, exitUsage, f.status, "%s: %s", args, f.err)
		require.Contains(t, f.err, want)
	}
}
