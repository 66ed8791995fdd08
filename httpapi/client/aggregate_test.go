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

// withoutConditions responds like a node that doesn't know the parameter where, which stands for a later addition.
func withoutConditions(w http.ResponseWriter, r *http.Request) {
	fails(&wire.Problem{Status: http.StatusBadRequest, Code: "bad_request", Detail: `unknown parameter "where"`})(w, r)
}

func TestEachKindOfReadSkipsOutdatedNodes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		old, older := newNode(t, withoutConditions).URL, newNode(t, withoutConditions).URL
		filtered := oncelog.Query{Where: []string{"a"}, Before: 3}
		calls := map[string]func(*client.Client) error{
			someTotals: func(c *client.Client) error {
				_, err := c.Aggregate(t.Context(), oncelog.Aggregation{Query: filtered}, oncelog.Linearizable)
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
			require.EqualError(t, err, fmt.Sprintf("the node at %s can't handle the parameter where: upgrade it", older))
			require.False(t, client.Retryable(err))
			require.Equal(t, int64(1), c.Resent())
		}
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
