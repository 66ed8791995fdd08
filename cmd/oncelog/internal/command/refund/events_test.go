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
	// rejectsBatches makes it treat the client like one whose token has a rate.
	rejectsBatches bool
	// shown has the progress of the command that uses this node.
	shown strings.Builder

	mu   sync.Mutex
	left int
	next time.Time
}

const storedReceipt = `{"status":"stored","topic":"refund","event_id":"key","id":1}`

func (n *limitedNode) RoundTrip(r *http.Request) (*http.Response, error) {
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
	case isBatch && n.rejectsBatches:
		status, body = http.StatusRequestEntityTooLarge, noBatches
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
	noBatches = `{"status":413,"code":"too_large","detail":"a token with a rate must send single refunds"}`
	charges   = 400
)

// refundAll returns how many charges were refunded.
func refundAll(t *testing.T, node *limitedNode) (int, error) {
	t.Helper()
	log, err := client.New([]string{"http://127.0.0.1:8080"},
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
		for _, rejectsBatches := range []bool{false, true} {
			node := &limitedNode{interval: time.Second / 10, left: charges, rejectsBatches: rejectsBatches}
			done, err := refundAll(t, node)
			require.Contains(t, node.shown.String(), "refunding")
			require.NoError(t, err)
			require.Equal(t, charges, done)

			// An outage still ends the command.
			done, err = refundAll(t, &limitedNode{interval: time.Second / 10, left: 200, rejectsBatches: rejectsBatches})
			require.ErrorIs(t, err, oncelog.ErrUnavailable)
			require.Equal(t, 200, done)
		}
	})
}
