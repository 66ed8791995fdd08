// The tests of the guide "Test your service". trial_test.go has the first test, and the helpers.
package billing

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/client"
)

const (
	day   = 24 * time.Hour
	topUp = `{"usd": 50, "expires": "never"}`
)

func TestEachPeriodGetsItsNotice(t *testing.T) {
	c := start(t)
	_, err := c.Client().SetThresholds(t.Context(), "wallet", oncelog.Thresholds{Notices: "billing", Percent: []string{"80"}})
	require.NoError(t, err)
	require.NoError(t, publish(t, c, "grant", "january", `{"usd": 20, "starts": "2030-01-15T00:00:00Z", "expires": "2030-02-15T00:00:00Z"}`))
	require.NoError(t, publish(t, c, "usage", "r1", `{"usd": 16}`))
	c.Advance(31 * day)
	require.NoError(t, publish(t, c, "grant", "february", `{"usd": 20, "starts": "2030-02-15T00:00:00Z", "expires": "2030-03-15T00:00:00Z"}`))
	require.NoError(t, publish(t, c, "usage", "r2", `{"usd": 17}`))
	notices := c.Events("billing")
	require.Len(t, notices, 2)
	require.Contains(t, string(notices[1].Payload), `"used":"17"`)
}

func TestAnAbandonedHoldFreesItsAmount(t *testing.T) {
	c := start(t)
	require.NoError(t, publish(t, c, "grant", "payment", topUp))
	estimate := oncelog.Event{Topic: "usage", EventID: "r0", Source: "shop", Timestamp: c.Now(), Payload: []byte(`{"usd": 50}`)}
	hold := oncelog.NewHold(estimate, oncelog.Limits{"wallet": "0"})
	hold.TTL = 10 * time.Minute
	_, err := c.Client().Hold(t.Context(), hold)
	require.NoError(t, err)
	require.ErrorIs(t, publish(t, c, "usage", "r1", `{"usd": 5}`), oncelog.ErrOverLimit)
	c.Advance(10 * time.Minute)
	require.NoError(t, publish(t, c, "usage", "r2", `{"usd": 5}`))
}

// workOnce runs a worker for one event, and returns the attempt's number. The worker has reported the outcome by then.
func workOnce(t *testing.T, mailer *client.Consumer, outcome error) (attempt int) {
	t.Helper()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	require.NoError(t, mailer.Run(ctx, func(_ context.Context, d client.Delivery) error {
		stop()
		attempt = d.Attempt
		return outcome
	}))
	return attempt
}

func TestAWorkerRetries(t *testing.T) {
	c := start(t)
	mailer, err := c.Client().Consumer(t.Context(), "mailer", oncelog.ConsumerSettings{Topics: []string{"mail"}})
	require.NoError(t, err)
	require.NoError(t, publish(t, c, "mail", "m1", `{"to": "acme"}`))
	workOnce(t, mailer, oncelog.RetryAfter(errors.New("the mail server is down"), time.Hour))
	c.Advance(time.Hour)
	require.Equal(t, 2, workOnce(t, mailer, nil))
}

func TestAMonthCloses(t *testing.T) {
	c := start(t)
	require.NoError(t, publish(t, c, "grant", "payment", topUp))
	require.NoError(t, publish(t, c, "usage", "r1", `{"usd": 7}`))
	c.AdvanceTo(time.Date(2030, 2, 1, 0, 0, 0, 0, time.UTC))
	require.NoError(t, publish(t, c, "usage", "r2", `{"usd": 1}`))
	january, err := c.Client().MeterStatement(t.Context(), "wallet", oncelog.StatementQuery{Month: "last-month"}, oncelog.Linearizable)
	require.NoError(t, err)
	require.True(t, january.Closed)
	require.Equal(t, "7", january.Totals.Used)
}

func TestEventsStayFor90Days(t *testing.T) {
	c := start(t)
	require.NoError(t, c.Client().SetRetention(t.Context(), oncelog.RetentionRule{Topic: "usage", MaxAge: 90 * day}))
	require.NoError(t, publish(t, c, "grant", "payment", topUp))
	require.NoError(t, publish(t, c, "usage", "r1", `{"usd": 7}`))
	c.Advance(89 * day)
	require.Len(t, c.Events("usage"), 1)
	c.Advance(4 * day)
	require.Empty(t, c.Events("usage"))
}

func TestARetryAfterALostReplyChargesOnce(t *testing.T) {
	c := start(t)
	c.LoseNextReplyIn("usage")
	require.NoError(t, publish(t, c, "grant", "payment", topUp))
	require.ErrorIs(t, publish(t, c, "usage", "r1", `{"usd": 7}`), oncelog.ErrOutcomeUnknown)
	require.NoError(t, publish(t, c, "usage", "r1", `{"usd": 7}`))
	require.Len(t, c.Events("usage"), 1)
}
