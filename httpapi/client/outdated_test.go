package client_test

import (
	"errors"
	"fmt"
	"net/http"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// Here, top and expired stand for the additions of a later version.
func TestANodeThatLacksAParameterOrAFieldIsOutdated(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		aggregate := func(c *client.Client) error {
			_, err := c.Aggregate(t.Context(), oncelog.Aggregation{Top: 3}, oncelog.Linearizable)
			return err
		}
		erase := func(c *client.Client) error {
			_, err := c.Erase(t.Context(), oncelog.Erasure{Expired: true})
			return err
		}
		badRequest := func(detail string) error {
			return &wire.Problem{Status: http.StatusBadRequest, Code: "bad_request", Detail: detail}
		}
		_, unknownField := wire.DecodeRequest[oncelog.Refund](new(wire.Decoder), []byte(`{"topic":"a","event_id":"1","expired":true}`))
		badValue := &oncelog.ValidationError{Fields: []oncelog.FieldError{{Pointer: "/expired", Detail: "must be false"}}}
		for _, tc := range []struct {
			call      func(*client.Client) error
			rejection error
			// lacks is "" if the node isn't outdated.
			lacks string
		}{
			{aggregate, badRequest(`unknown parameter "top"; did you mean "topic"?`), "the parameter top"},
			{aggregate, badRequest(`unknown parameter "top_secret"`), ""}, // a proxy has added it
			{aggregate, badRequest(`top must be at most 2`), ""},
			{erase, unknownField, "the field /expired"},
			{erase, badValue, ""},
		} {
			old := newNode(t, fails(tc.rejection)).URL
			err := tc.call(newClient(t, []string{old}))
			require.ErrorAs(t, err, new(*wire.Problem))
			withNewer := tc.call(newClient(t, []string{old, newNode(t, says(someTotals)).URL}))
			if tc.lacks == "" {
				require.NotErrorIs(t, err, errors.ErrUnsupported)
				require.Error(t, withNewer)
				continue
			}
			require.ErrorIs(t, err, errors.ErrUnsupported)
			require.EqualError(t, err, fmt.Sprintf("the node at %s can't handle %s: upgrade it", old, tc.lacks))
			require.NoError(t, withNewer)
		}
	})
}

func TestPartialWorksWithANodeThatLacksTheParameter(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		old := newNode(t, func(w http.ResponseWriter, r *http.Request) {
			switch {
			case r.URL.Query().Has("partial"):
				fails(&wire.Problem{Status: http.StatusBadRequest, Code: "bad_request", Detail: `unknown parameter "partial"`})(w, r)
			case r.URL.Path == "/aggregate" && r.URL.Query().Get("whole") != "999999999999999":
				fails(&oncelog.TrimmedError{From: 1, First: 7})(w, r)
			default:
				says(someTotals)(w, r)
			}
		})
		c := newClient(t, []string{old.URL})
		_, err := c.Aggregate(t.Context(), oncelog.Aggregation{Query: oncelog.Query{Partial: true}}, oncelog.Linearizable)
		require.NoError(t, err)
		_, err = c.MeterTotals(t.Context(), "tokens", oncelog.MeterQuery{Partial: true}, oncelog.Linearizable)
		require.NoError(t, err)
	})
}

// Here, POST /erasures stands for a route of a later version.
func TestANodeThatLacksARouteIsOutdated(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		erase := func(targets ...string) error {
			_, err := newClient(t, targets).Erase(t.Context(), oncelog.Erasure{Expired: true})
			return err
		}
		noPath := func(path string) error {
			return fmt.Errorf("%w: there is no path %q; /openapi.json lists them", oncelog.ErrNotFound, path)
		}
		for _, rejection := range []error{
			noPath("/erasures"), &wire.Problem{Status: http.StatusMethodNotAllowed, Code: "method_not_allowed"},
		} {
			old := newNode(t, fails(rejection)).URL
			err := erase(old)
			require.ErrorIs(t, err, errors.ErrUnsupported)
			require.NotErrorIs(t, err, oncelog.ErrNotFound)
			require.EqualError(t, err, fmt.Sprintf("the node at %s can't handle POST /erasures: upgrade it", old))
			require.NoError(t, erase(old, newNode(t, says(`{}`)).URL))
		}

		require.ErrorIs(t, erase(newNode(t, fails(oncelog.ErrNotFound)).URL), oncelog.ErrNotFound)
		require.ErrorIs(t, erase(newNode(t, fails(noPath("/api/erasures"))).URL), oncelog.ErrNotFound, "a wrong target")
		for _, id := range []string{"", ".", ".."} {
			c := newClient(t, []string{newNode(t, fails(noPath("/tokens/"+id))).URL})
			_, err := c.RevokeToken(t.Context(), id)
			require.ErrorIs(t, err, oncelog.ErrNotFound)
		}
	})
}
