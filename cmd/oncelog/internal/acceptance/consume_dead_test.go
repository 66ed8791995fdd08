package acceptance

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// deadLetters is a node with a consumer that has dead letters. It hands out each of them once.
type deadLetters struct {
	t *testing.T

	// mu guards the fields below. waiting has the events that haven't been handed out, and left the
	// ones that aren't done.
	mu            sync.Mutex
	waiting, left []uint64
	claim         uint64
}

// ack is the progress that a worker reports.
type ack struct {
	Through uint64
	Events  []uint64
}

// ServeHTTP implements [http.Handler].
func (d *deadLetters) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	d.mu.Lock()
	defer d.mu.Unlock()
	body, _ := io.ReadAll(r.Body)
	state := oncelog.Consumer{Name: "mailer", Dead: len(d.left), ConsumerSettings: oncelog.ConsumerSettings{Lease: time.Minute}}
	var text []byte
	var err error
	switch r.Method + " " + r.URL.Path {
	case "PUT /consumers/mailer":
		if string(body) != "{}" {
			d.t.Errorf("the settings would change: %s", body)
		}
		text, err = wire.Encode(wire.WithClaims(state))
	case "GET /consumers/mailer":
		text, err = wire.Encode(wire.WithClaims(state))
	case "POST /consumers/mailer/claim":
		var request struct{ Ack ack }
		err = json.Unmarshal(body, &request)
		d.settle(request.Ack)
		text = wire.AppendClaimed(nil, d.next())
	case "POST /consumers/mailer/ack":
		var request ack
		err = json.Unmarshal(body, &request)
		d.settle(request)
		text, _ = wire.Encode(&wire.Acked{Claim: d.claim, Lease: time.Minute})
	default:
		w.Header().Set("Content-Type", "application/problem+json")
		w.WriteHeader(http.StatusNotFound)
		text = []byte(`{"status":404,"code":"not_found","title":"Not Found","detail":"there is no consumer"}`)
	}
	if err != nil {
		d.t.Error(err)
	}
	_, _ = w.Write(text)
}

func (d *deadLetters) settle(a ack) {
	d.left = slices.DeleteFunc(d.left, func(id uint64) bool { return id == a.Through || slices.Contains(a.Events, id) })
}

func (d *deadLetters) next() *wire.Claimed {
	if len(d.waiting) == 0 {
		return new(wire.Claimed)
	}
	d.claim++
	c := &wire.Claimed{Claim: d.claim, Lease: time.Minute, Through: d.waiting[0]}
	e := clitest.Delivery()
	e.ID, e.Attempt, d.waiting = d.waiting[0], 6, d.waiting[1:]
	c.Events = append(c.Events, e)
	return c
}

// Each dead letter is tried once. If it succeeds, it is removed. The exit status shows whether any
// are left.
func TestConsumeDeadLetters(t *testing.T) {
	t.Parallel()
	for script, want := range map[string]result{
		"true": {cli.ExitGood, "", "dead letters done: 3 of 3\n"},
		"test $ONCELOG_ID != 9 || { echo no such address >&2; exit 1; }": {cli.ExitFailed, "", "no such address\n" +
			"event 9 failed again, attempt 6: no such address; it is still a dead letter\n" +
			"oncelog: dead letters done: 2 of 3; to see the others, run: oncelog consumers dead mailer\n"},
	} {
		letters := &deadLetters{t: t, waiting: []uint64{7, 9, 12}, left: []uint64{7, 9, 12}}
		node := httptest.NewServer(letters)
		t.Cleanup(node.Close)
		require.Equal(t, want, do(t, "", "consume", "mailer", "--dead", "--targets", node.URL, "--", "sh", "-c", script))
	}
	none := httptest.NewServer(&deadLetters{t: t})
	defer none.Close()
	require.Equal(t, result{cli.ExitGood, "", "mailer has no dead letters\n"}, do(t, "", "consume", "mailer", "--dead", "--targets", none.URL, "--", "true"))
	missing := do(t, "", "consume", "mialer", "--dead", "--targets", none.URL, "--", "true")
	require.Equal(t, cli.ExitFailed, missing.status)
	require.Contains(t, missing.err, "there is no consumer")
}

// The reason of a dead letter comes from a worker, and must not control the terminal.
func TestReasonsDoNotControlTheTerminal(t *testing.T) {
	t.Parallel()
	letter := oncelog.DeadLetter{Record: clitest.Delivery().Record, Attempts: 5, Reason: "first\n\x1b[33msecond\r\x1b[2J", GivenUpAt: time.Now()}
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Get("after") != "0" {
			_, _ = w.Write([]byte("[]"))
			return
		}
		_, _ = w.Write(append(wire.AppendDeadLetter([]byte("["), &letter), ']'))
	}))
	defer node.Close()
	require.Regexp(t, `Z  first \\u001b\[33msecond \\u001b\[2J\n$`, good(t, "", "consumers", "dead", "mailer", "--targets", node.URL))
}
