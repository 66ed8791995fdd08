package refund

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/httpapi/client"
)

// limitedNode stores one refund in each interval, on average. After a number of refunds, it's unavailable.
type limitedNode struct {
	interval time.Duration
	// isOlder makes it a node of the last release.
	isOlder bool
	// shown has the progress of the command that uses this node.
	shown strings.Builder

	mu   sync.Mutex
	left int
	next time.Time
}

const storedReceipt = `{"status":"stored","topic":"refund","event_id":"key","id":1}`

func (n *limitedNode) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Port() == deadPort {
		return nil, io.ErrUnexpectedEOF
	}
	request, err := io.ReadAll(r.Body)
	if err != nil {
		return nil, err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	count, isBatch := strings.Count(string(request), "event_id"), r.URL.Path == "/refunds/batch"
	status, body := http.StatusOK, storedReceipt
	if isBatch {
		body = `{"results":[` + strings.Repeat(storedReceipt+",", count-1) + storedReceipt + "]}"
	}
	switch {
	case isBatch && n.isOlder:
		status, body = http.StatusNotFound, noBatches
	case n.left == 0:
		status, body = http.StatusServiceUnavailable, `{"status":503,"code":"unavailable","detail":"no leader"}`
	case time.Now().Before(n.next):
		status, body = http.StatusTooManyRequests, `{"status":429,"code":"rate_limited","detail":"the token is limited"}`
	default:
		n.left -= count
		n.next = time.Now().Add(time.Duration(count) * n.interval)
	}
	w := httptest.NewRecorder()
	w.Header().Set("Retry-After", "1")
	w.WriteHeader(status)
	_, err = w.WriteString(body)
	return w.Result(), err
}

const (
	noBatches = `{"status":404,"code":"not_found","detail":"there is no path \"/refunds/batch\""}`
	// deadPort is that of a node whose connections break.
	deadPort = "8081"
	charges  = 400
)

// refundAll returns how many charges were refunded.
func refundAll(t *testing.T, node *limitedNode, targets ...string) (int, error) {
	t.Helper()
	log, err := client.New(append(targets, "http://127.0.0.1:8080"),
		client.WithHTTPClient(&http.Client{Transport: node}), client.WithTimeout(10*time.Second))
	require.NoError(t, err)
	defer log.Close()
	var events []*event
	for i := range charges {
		events = append(events, &event{Key: oncelog.Key{Topic: "usage", EventID: fmt.Sprint(i)}})
	}
	o := &command{to: "refund", log: log, console: &console.Console{Err: &node.shown}}
	err = o.askAll(t.Context(), events, false)
	return summarize(events, refunded).Charges, err
}

func TestRefundsWaitForTheTokensRate(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for _, isOlder := range []bool{false, true} {
			node := &limitedNode{interval: time.Second / 10, left: charges, isOlder: isOlder}
			done, err := refundAll(t, node)
			require.Contains(t, node.shown.String(), "refunding")
			require.NoError(t, err)
			require.Equal(t, charges, done)

			// An outage still ends the command.
			done, err = refundAll(t, &limitedNode{interval: time.Second / 10, left: 200, isOlder: isOlder})
			require.ErrorIs(t, err, oncelog.ErrUnavailable)
			require.Equal(t, 200, done)
		}
	})
}

func TestOlderNodesRefundWithoutDelayWhileANodeIsDown(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		begun := time.Now()
		done, err := refundAll(t, &limitedNode{left: charges, isOlder: true}, "http://127.0.0.1:"+deadPort)
		require.NoError(t, err)
		require.Equal(t, charges, done)
		require.Less(t, time.Since(begun), 5*time.Second, "virtual time")
	})
}

func TestARefundThatAnOlderNodeWouldLoseIsNotSent(t *testing.T) {
	t.Parallel()
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/refunds/batch" {
			http.Error(w, noBatches, http.StatusNotFound)
			return
		}
		_, _ = io.WriteString(w, `{"status":"refundable","topic":"refund","event_id":"key","still_charged":["wallet"]}`)
	}))
	defer node.Close()
	log, err := client.New([]string{node.URL})
	require.NoError(t, err)
	defer log.Close()
	for namedTo, want := range map[string]state{"": failed, "refund": refundable} {
		e := &event{Key: oncelog.Key{Topic: "usage", EventID: "r1"}}
		o := &command{to: "refund", namedTo: namedTo, log: log, console: &console.Console{Err: io.Discard}}
		require.NoError(t, o.askAll(t.Context(), []*event{e}, true))
		require.Equal(t, want, e.state, e.reason)
	}
}
