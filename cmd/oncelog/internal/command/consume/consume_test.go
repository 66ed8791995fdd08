package consume

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/httpapi/inbox"
)

func TestMain(m *testing.M) { clitest.Main(m) }

const deliveryJSON = `{"id":54107,"topic":"order","event_id":"a b","timestamp":"2026-01-01T10:00:00.000000005Z","source":"shop","payload":{"name":"<é>"},"processed_at":"2026-01-01T10:00:00.000000005Z"}`

// newWorker returns a worker that runs a shell script.
func newWorker(script string) (w *worker, out, said *clitest.Buffer) {
	out, said = new(clitest.Buffer), new(clitest.Buffer)
	return &worker{
		Console: &console.Console{Out: out, Err: said}, command: []string{"sh", "-c", script},
		stdout: &sharedOutput{out: out, stop: func(error) {}},
	}, out, said
}

func TestACommandGetsTheEvent(t *testing.T) {
	t.Parallel()
	w, out, _ := newWorker(`cat; echo "$ONCELOG_ID $ONCELOG_TOPIC $ONCELOG_EVENT_ID $ONCELOG_LANE $ONCELOG_ATTEMPT $ONCELOG_CLAIM"`)
	require.NoError(t, w.execute(t.Context(), clitest.Delivery()))
	require.Equal(t, []string{deliveryJSON, "54107 order a b 3 2 912", ""}, strings.Split(out.String(), "\n"))
}

func TestACommandAndAWebhookLearnOfARedelivery(t *testing.T) {
	t.Parallel()
	headers := make(chan string, 1)
	receiver := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		headers <- r.Header.Get("Oncelog-Redelivered")
	}))
	defer receiver.Close()
	for redelivered, header := range map[bool]string{false: "", true: "true"} {
		e := clitest.Delivery()
		e.Redelivered = redelivered
		w, out, _ := newWorker(`printf %s "$ONCELOG_REDELIVERED"`)
		require.NoError(t, w.execute(t.Context(), e))
		require.Equal(t, cmp.Or(header, "false"), out.String())
		require.NoError(t, hookTo(t, receiver.URL).send(t.Context(), e))
		require.Equal(t, header, <-headers)
	}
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
		require.EqualError(t, w.execute(t.Context(), clitest.Delivery()), reason)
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
	go func() { ended <- w.execute(ctx, clitest.Delivery()) }()
	out.Find(t, "ready")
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
		require.ErrorAs(t, w.execute(t.Context(), clitest.Delivery()), &attempt)
		require.Equal(t, oncelog.AttemptError{Err: attempt.Err, Pause: startPause}, *attempt)
		require.Regexp(t, "^the command can't start: .*"+reason, attempt.Error())
	}
	notTried("no such file or directory")
	require.NoError(t, os.WriteFile(program, []byte("#!/bin/sh\n"), 0o600))
	notTried("permission denied")
	require.NoError(t, os.Remove(program))
	require.NoError(t, os.Symlink("/bin/sh", program))
	require.NoError(t, w.execute(t.Context(), clitest.Delivery()))
}

// Only the command's own exit status counts. What it leaves in the background keeps running, and
// can still write.
func TestACommandLeavesAChildInTheBackground(t *testing.T) {
	t.Parallel()
	signal := filepath.Join(t.TempDir(), "go")
	child := `{ until test -e ` + signal + `; do sleep 0.01; done; echo late; echo "late error" >&2; echo end; }`
	for status, reason := range map[string]string{"0": "", "3": "the reason"} {
		w, out, said := newWorker(child + ` <&0 & echo early; echo "the reason" >&2; exit ` + status)
		e := clitest.Delivery()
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
		out.Find(t, "early\nlate\nend\n")
		said.Find(t, "the reason\nlate error\n")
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
		w.Header().Set("Retry-After", "60")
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
		h.origin = "0f3c1e9a-6d0c-4c5c-9f3e-2b1f0a8f7c11"
		return h.send(t.Context(), clitest.Delivery())
	}
	patient := consumeOptions{ClientOptions: cli.ClientOptions{Timeout: time.Minute}}
	for format, want := range map[string][2]string{
		cli.FormatOncelog:     {"application/json", `{"type":"order","timestamp":"2026-01-01T10:00:00.000000005Z","data":` + deliveryJSON + `}`},
		cli.FormatCloudEvents: {"application/cloudevents+json", `{"specversion":"1.0","id":"a b","source":"shop","type":"order","time":"2026-01-01T10:00:00.000000005Z","data":{"name":"<é>"}}`},
	} {
		patient.format = format
		require.NoError(t, send("/good", patient))
		e, err := box.Event(got, body, time.Now())
		require.NoError(t, err)
		require.Equal(t, "5439c01c-ad78-591e-accd-9321ba4407b6", e.EventID)
		require.Equal(t, want, [2]string{got.Get("Content-Type"), string(body)})
	}
	require.EqualError(t, send("/moved", patient), "the receiver answered 307 Temporary Redirect")
	var attempt *oncelog.AttemptError
	require.ErrorAs(t, send("/busy", patient), &attempt)
	require.Equal(t, oncelog.AttemptError{Err: attempt.Err, Retry: new(time.Minute)}, *attempt)
	hasty := consumeOptions{ClientOptions: cli.ClientOptions{Timeout: 50 * time.Millisecond}}
	// On a busy machine, the time can run out before there is a connection.
	require.EventuallyWithT(t, func(t *assert.CollectT) {
		assert.EqualError(t, send("/silent", hasty), "no answer for 50ms")
	}, time.Minute, time.Millisecond)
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
		e := clitest.Delivery()
		e.Attempt = c.attempt
		w.sayFailed(e, c.err)
		require.Equal(t, c.says, said.String())
	}
}

// systemd sends SIGTERM to all processes of a service, and a command can die before its worker notices the signal.
func TestAFailedCommandWaitsForTheWorkersOwnSignal(t *testing.T) {
	t.Parallel()
	for script, patience := range map[string]time.Duration{
		`kill -TERM $$`: time.Second, `exit 143`: time.Second, `exit 130`: time.Second,
		`trap 'exit 1' TERM; kill -TERM $$`: 20 * time.Millisecond, `kill -KILL $$`: 20 * time.Millisecond,
	} {
		w, _, _ := newWorker(script)
		signals := make(chan struct{}, 1)
		signals <- struct{}{}
		w.stopping = signals
		require.Error(t, w.execute(t.Context(), clitest.Delivery()))
		require.Empty(t, signals, "%s: the worker has looked for its signal", script)

		command := exec.CommandContext(t.Context(), "sh", "-c", script)
		require.Error(t, command.Run())
		synctest.Test(t, func(t *testing.T) {
			begun := time.Now()
			new(worker).awaitStop(t.Context(), command.ProcessState)
			require.Equal(t, patience, time.Since(begun), script)
		})
	}
}
