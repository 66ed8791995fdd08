package client_test

import (
	"bytes"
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

func TestARequestIsMarkedIfItLooksIntoLists(t *testing.T) {
	t.Parallel()
	for where, usesLists := range map[string]bool{
		"tags[]!=a": true, " ! a.b[12].c": true, "[]": true,
		`"tags[]"=a`: false, "/payload/a[]": false, "a=[]": false,
	} {
		parameters := wire.QueryParameters(&oncelog.Query{Where: []string{where}}, oncelog.Linearizable)
		require.Equal(t, usesLists, parameters.Has(wire.ListsParameter), where)
	}
}

func TestAConsumersWarningIsLoggedUnlessTheCallerListens(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		warns := func(w http.ResponseWriter, _ *http.Request) {
			wire.SetWarnings(w.Header(), []oncelog.Warning{{Code: oncelog.WarnMissingKey, Detail: "no event has it"}})
			_, _ = io.WriteString(w, `{"name":"mailer"}`)
		}
		var out bytes.Buffer
		c := newClient(t, []string{newNode(t, warns).URL}, client.WithLogger(slog.New(slog.NewTextHandler(&out, nil))))
		var heard []oncelog.Warning
		ctx := client.OnWarning(t.Context(), func(w oncelog.Warning) { heard = append(heard, w) })
		_, err := c.Consumer(ctx, "mailer", oncelog.ConsumerSettings{})
		require.NoError(t, err)
		require.Len(t, heard, 1)
		require.Empty(t, out.String())

		_, err = c.Consumer(t.Context(), "mailer", oncelog.ConsumerSettings{})
		require.NoError(t, err)
		require.Regexp(t, `level=WARN .*no event has it`, out.String())
	})
}
