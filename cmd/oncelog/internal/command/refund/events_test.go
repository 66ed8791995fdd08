package refund

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/httpapi/client"
)

// limitedNode stores one refund in each interval. After a number of refunds, it's unavailable.
type limitedNode struct {
	interval time.Duration

	mu   sync.Mutex
	left int
	next time.Time
}

func (n *limitedNode) RoundTrip(*http.Request) (*http.Response, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	status, body := http.StatusOK, `{"status":"stored","topic":"refund","event_id":"key","id":1}`
	switch {
	case n.left == 0:
		status, body = http.StatusServiceUnavailable, `{"status":503,"code":"unavailable","detail":"no leader"}`
	case time.Now().Before(n.next):
		status, body = http.StatusTooManyRequests, `{"status":429,"code":"rate_limited","detail":"the token is limited"}`
	default:
		n.left--
		n.next = time.Now().Add(n.interval)
	}
	w := httptest.NewRecorder()
	w.Header().Set("Retry-After", "1")
	w.WriteHeader(status)
	_, err := w.WriteString(body)
	return w.Result(), err
}

func TestRefundsWaitForTheTokensRate(t *testing.T) {
	t.Parallel()
	const charges = 400
	refundAll := func(t *testing.T, node *limitedNode) (int, error) {
		log, err := client.New([]string{"http://127.0.0.1:8080"},
			client.WithHTTPClient(&http.Client{Transport: node}), client.WithTimeout(10*time.Second))
		require.NoError(t, err)
		defer log.Close()
		var events []*event
		for i := range charges {
			events = append(events, &event{Key: oncelog.Key{Topic: "usage", EventID: fmt.Sprint(i)}})
		}
		o := &command{to: "refund", log: log, console: &console.Console{Err: io.Discard}}
		err = o.askAll(t.Context(), events, false)
		return summarize(events, refunded).Charges, err
	}
	synctest.Test(t, func(t *testing.T) {
		done, err := refundAll(t, &limitedNode{interval: time.Second / 10, left: charges})
		require.NoError(t, err)
		require.Equal(t, charges, done)

		// An outage still ends the command.
		done, err = refundAll(t, &limitedNode{interval: time.Second / 10, left: 150})
		require.ErrorIs(t, err, oncelog.ErrUnavailable)
		require.Equal(t, 150, done)
	})
}

func TestARefundThatAnOlderNodeWouldLoseIsNotSent(t *testing.T) {
	t.Parallel()
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, `{"status":"refundable","topic":"refund","event_id":"key","still_charged":["wallet"]}`)
	}))
	defer node.Close()
	log, err := client.New([]string{node.URL})
	require.NoError(t, err)
	defer log.Close()
	for namedTo, want := range map[string]state{"": failed, "refund": refundable} {
		e := &event{Key: oncelog.Key{Topic: "usage", EventID: "r1"}}
		o := &command{to: "refund", namedTo: namedTo, log: log}
		require.NoError(t, o.ask(t.Context(), e, true))
		require.Equal(t, want, e.state, e.reason)
	}
}
