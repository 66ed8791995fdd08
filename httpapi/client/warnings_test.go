package client_test

import (
	"bytes"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// beforeLists responds like a node without conditions for lists, and without warnings.
func beforeLists(w http.ResponseWriter, r *http.Request) {
	if r.URL.Query().Has("lists") {
		const detail = `unknown parameter "lists"`
		fails(&wire.Problem{Status: http.StatusBadRequest, Code: "bad_request", Detail: detail})(w, r)
		return
	}
	_, _ = io.WriteString(w, `{"count":7,"rows":[{"count":7}],"removed":3}`)
}

func TestNodeWithoutListsNeverMisreadsThem(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newClient(t, []string{newNode(t, beforeLists).URL})
		for where, usesLists := range map[string]bool{
			"tags[]!=a": true, " ! a.b[12].c": true, "[]": true,
			`"tags[]"=a`: false, "/payload/a[]": false, "a=[]": false,
		} {
			a := oncelog.Aggregation{Query: oncelog.Query{Where: []string{where}}}
			totals, err := c.Aggregate(t.Context(), a, oncelog.Linearizable)
			require.Equal(t, usesLists, errors.Is(err, errors.ErrUnsupported), where)
			if !usesLists {
				// Such a node doesn't know whether the removed events were in the range.
				require.Equal(t, []oncelog.Warning{oncelog.RemovedWarning(3)}, totals.Warnings)
			}
		}
	})
}

func TestANarrowedConsumerIsLoggedUnlessTheCallerListens(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		narrows := func(w http.ResponseWriter, _ *http.Request) {
			wire.SetWarnings(w.Header(), []oncelog.Warning{{Code: "narrowed", Detail: "it skips refund"}})
			_, _ = io.WriteString(w, `{"name":"mailer"}`)
		}
		var out bytes.Buffer
		c := newClient(t, []string{newNode(t, narrows).URL}, client.WithLogger(slog.New(slog.NewTextHandler(&out, nil))))
		var heard []oncelog.Warning
		ctx := client.OnWarning(t.Context(), func(w oncelog.Warning) { heard = append(heard, w) })
		_, err := c.Consumer(ctx, "mailer", oncelog.ConsumerSettings{})
		require.NoError(t, err)
		require.Len(t, heard, 1)
		require.Empty(t, out.String())

		_, err = c.Consumer(t.Context(), "mailer", oncelog.ConsumerSettings{})
		require.NoError(t, err)
		require.Regexp(t, `level=WARN .*it skips refund`, out.String())
	})
}
