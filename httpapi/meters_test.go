package httpapi_test

import (
	"context"
	"iter"
	"net/http"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/sleep"
)

// The fake log has one meter with one row. Package node tests what meters do.
var fakeMeter = oncelog.MeterStatus{
	Meter: oncelog.Meter{
		Name: "tokens", Topics: []string{"usage"}, Where: []string{"status<400"}, Sum: "tokens", By: []string{"customer"},
		Window: "month", Zone: "UTC",
	},
	Ready: true, Rows: new(uint64(1)), Skipped: []oncelog.Skipped{{Field: "tokens", Count: 1, FirstID: 2}},
}

func (l *fakeLog) CreateMeter(_ context.Context, m oncelog.Meter) (oncelog.MeterStatus, bool, error) {
	return oncelog.MeterStatus{Meter: m}, m.Name != fakeMeter.Name, m.Validate()
}

func (l *fakeLog) Meters(context.Context, oncelog.Consistency) ([]oncelog.MeterStatus, error) {
	return []oncelog.MeterStatus{fakeMeter}, nil
}

func (l *fakeLog) Meter(ctx context.Context, name string, _ oncelog.Consistency) (oncelog.MeterStatus, error) {
	return fakeMeter, l.RemoveMeter(ctx, name)
}

func (l *fakeLog) ReadMeter(
	ctx context.Context, _ string, _ oncelog.Consistency,
	plan func(*oncelog.Meter, *time.Location) (oncelog.MeterQuery, error), use func(oncelog.Totals, iter.Seq[oncelog.Row]) error,
) error {
	if l.noQuorum.Load() {
		<-ctx.Done()
		return ctx.Err()
	}
	if _, err := plan(&fakeMeter.Meter, time.UTC); err != nil {
		return err
	}
	if !sleep.For(ctx, l.slow) {
		return ctx.Err()
	}
	row := oncelog.Row{By: []oncelog.Value{{Text: "acme"}}, Count: 1, Values: []oncelog.Value{{Text: "5"}}}
	return use(oncelog.Totals{Log: "a", Count: 1}, slices.Values([]oncelog.Row{row}))
}

func (l *fakeLog) Forget(ctx context.Context, f oncelog.Forgetting, _ string) (oncelog.Forgotten, error) {
	return oncelog.Forgotten{Rows: 1}, l.RemoveMeter(ctx, f.Meter)
}

func (l *fakeLog) RemoveMeter(_ context.Context, name string) error {
	if name != fakeMeter.Name {
		return oncelog.ErrNotFound
	}
	return nil
}

// call compares each response with the OpenAPI document.
func TestTheResponsesForMetersAreDescribed(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		method, target, body string
		status               int
	}{
		{"GET", "/meters", "", 200},
		{"GET", "/meters/tokens", "", 200},
		{"GET", "/meters/other", "", 404},
		{"PUT", "/meters/tokens", `{"topics":["usage"]}`, 200},
		{"PUT", "/meters/other", `{"topics":["usage"]}`, 201},
		{"PUT", "/meters/other", `{"topics":[]}`, 422},
		{"GET", "/meters/tokens/totals?at=now&top=1", "", 200},
		{"GET", "/meters/tokens/totals?by=customer", "", 200},
		{"GET", "/meters/tokens/totals?sum=tokens", "", 400},
		{"DELETE", "/meters/tokens/totals?where=customer=acme", "", 200},
		{"DELETE", "/meters/tokens", "", 204},
	} {
		w := call(t, new(fakeLog), c.method, c.target, c.body, "Content-Type: application/json")
		require.Equal(t, c.status, w.Code, "%s %s: %s", c.method, c.target, w.Body)
	}
}

// Reading rows for 5 minutes outlasts the timeouts of the server and of the client. Waiting for a majority doesn't.
func TestLongReadsOfAMeter(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		log := &fakeLog{slow: 5 * time.Minute}
		server := servePipes(t, log)
		for _, c := range []*client.Client{server.goClient(), server.goClient(client.WithTimeout(time.Second))} {
			totals, err := c.MeterTotals(t.Context(), "tokens", oncelog.MeterQuery{}, oncelog.Linearizable)
			require.NoError(t, err)
			require.Len(t, totals.Rows, 1)
			statement, err := c.MeterStatement(t.Context(), "tokens", oncelog.StatementQuery{}, oncelog.Linearizable)
			require.NoError(t, err)
			require.Len(t, statement.Rows, len(fakeRows))
			require.Zero(t, c.Resent())
		}

		fails := func(after time.Duration, detail string, headers ...string) {
			begun := time.Now()
			res := doBy(t, server.client(), "GET", "http://x/meters/tokens/totals", "", headers...)
			require.Equal(t, http.StatusServiceUnavailable, res.StatusCode)
			require.Contains(t, res.text, detail)
			require.Equal(t, after, time.Since(begun))
		}
		fails(time.Minute, "within the Request-Timeout of 1m0s", "Request-Timeout: 60")
		log.noQuorum.Store(true)
		fails(10*time.Second, "no quorum")
		fails(10*time.Second, "no quorum", "Request-Timeout: 60")
		fails(time.Second, "no quorum", "Request-Timeout: 1")
		impatient := server.goClient(client.WithTimeout(2 * time.Second))
		_, err := impatient.MeterTotals(t.Context(), "tokens", oncelog.MeterQuery{}, oncelog.Linearizable)
		require.ErrorIs(t, err, oncelog.ErrUnavailable)
	})
}
