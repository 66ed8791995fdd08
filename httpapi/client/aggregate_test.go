package client_test

import (
	"errors"
	"fmt"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/httpapi/wire"
)

const someTotals = `{"log":"a","through":9,"count":7,"rows":[{"count":7,"median":{}}],"later":true}`

// earlierVersion responds like a node without filters and totals.
func earlierVersion(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == "/aggregate" {
		fails(oncelog.ErrNotFound)(w, r)
		return
	}
	fails(&wire.Problem{Status: http.StatusBadRequest, Code: "bad_request", Detail: `unknown parameter "where"`})(w, r)
}

func TestNodesOfAnEarlierVersionAreSkipped(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		old, older := newNode(t, earlierVersion).URL, newNode(t, earlierVersion).URL
		filtered := oncelog.Query{Where: []string{"a"}, Before: 3}
		calls := map[string]func(*client.Client) error{
			someTotals: func(c *client.Client) error {
				_, err := c.Aggregate(t.Context(), oncelog.Aggregation{}, oncelog.Linearizable)
				return err
			},
			list(2): func(c *client.Client) error {
				for _, err := range c.Events(t.Context(), filtered, oncelog.Linearizable) {
					return err
				}
				return errors.New("no event")
			},
			sse(2): func(c *client.Client) error {
				_, err := follow(t.Context(), c, filtered)
				return err
			},
		}
		for response, call := range calls {
			current := newNode(t, fails(oncelog.ErrUnavailable), says(response))
			require.NoError(t, call(newClient(t, []string{old, older, current.URL})))
			require.Equal(t, int64(2), current.requests.Load())

			c := newClient(t, []string{old, older})
			err := call(c)
			require.ErrorIs(t, err, errors.ErrUnsupported)
			require.EqualError(t, err, fmt.Sprintf("the node at %s can't filter or aggregate events: upgrade it", older))
			require.False(t, client.Retryable(err))
			require.Equal(t, int64(1), c.Resent())
		}
	})
}

func TestNodesWithoutEmptyOrLongerWindowsAreSkipped(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const windows = ": use minute, hour, day, week, month, year, or a duration that divides an hour, such as 10s or 5m"
		for detail, isOutdated := range map[string]bool{
			`unknown parameter "empty"`: true, `unknown parameter "empty_until"`: true, `unknown parameter "window"; a meter takes where`: true,
			`window "6h"` + windows: true, `window "1d"` + windows: true, `window "7m"` + windows: false,
			`unknown parameter "grouped"; a meter takes where`: true, `window "14d": use minute, or hours that divide a day, such as 6h`: true,
			`unknown parameter "by"; a meter takes where`: true, `unknown parameter "distinct"; a meter takes where`: true,
			`window "999d": use minute, or up to 366 whole days, such as 14d`: false,
		} {
			old := newNode(t, fails(&wire.Problem{Status: http.StatusBadRequest, Code: "bad_request", Detail: detail})).URL
			_, err := newClient(t, []string{old}).Aggregate(t.Context(), oncelog.Aggregation{}, oncelog.Linearizable)
			require.Equal(t, isOutdated, errors.Is(err, errors.ErrUnsupported), detail)
			_, err = newClient(t, []string{old, newNode(t, says(someTotals)).URL}).MeterTotals(t.Context(), "m", oncelog.MeterQuery{}, oncelog.Linearizable)
			require.Equal(t, isOutdated, err == nil, detail)
		}
	})
}

func TestNodesWithoutPercentilesAreSkipped(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		old := newNode(t, fails(&wire.Problem{Status: http.StatusBadRequest, Code: "bad_request", Detail: `unknown parameter "p95"`})).URL
		current := newNode(t, says(`{"rows":[{"count":7,"p95":{"ms":"812"}}]}`)).URL
		a := oncelog.Aggregation{Functions: []oncelog.Function{oncelog.P95.Of("ms")}}
		_, err := newClient(t, []string{old}).Aggregate(t.Context(), a, oncelog.Linearizable)
		require.EqualError(t, err, fmt.Sprintf("the node at %s can't compute percentiles: upgrade it", old))
		totals, err := newClient(t, []string{old, current}).Aggregate(t.Context(), a, oncelog.Linearizable)
		require.NoError(t, err)
		require.Equal(t, []oncelog.Value{{Text: "812"}}, totals.Rows[0].Values)
	})
}

func TestAggregateContinuesAtTheNextNode(t *testing.T) {
	t.Parallel()
	// diesLate passes all probes, and fails after longer than the client's timeout.
	diesLate := func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/aggregate" {
			time.Sleep(5 * time.Minute)
			drops(w, r)
		}
	}
	// cutOff runs, but has no quorum.
	cutOff := func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/aggregate" {
			silent(w, r)
		}
		fails(oncelog.ErrUnavailable)(w, r)
	}
	for name, first := range map[string]step{
		"paused": silent, "cut off": cutOff, "dies late": diesLate, "breaks": breaks(someTotals[:40]), "ends early": says(someTotals[:40]),
		"busy": fails(oncelog.ErrQueueFull),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := newClient(t, []string{newNode(t, first).URL, newNode(t, says(someTotals)).URL}, client.WithTimeout(10*time.Second))
				totals, err := c.Aggregate(t.Context(), oncelog.Aggregation{}, oncelog.Linearizable)
				require.NoError(t, err)
				require.Equal(t, oncelog.Totals{Log: "a", Through: 9, Count: 7, Rows: []oncelog.Row{{Count: 7}}}, totals)
			})
		})
	}
}

func TestAggregateDoesNotRetryWhatWouldFailAgain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for want, response := range map[error]step{oncelog.ErrTooManyGroups: fails(oncelog.ErrTooManyGroups), wire.ErrAnswer: says(someTotals)} {
			c := newClient(t, []string{newNode(t, response).URL})
			_, err := c.Aggregate(t.Context(), oncelog.Aggregation{By: []string{"a"}}, oncelog.Linearizable)
			require.ErrorIs(t, err, want)
			require.Zero(t, c.Resent())
		}
	})
}
