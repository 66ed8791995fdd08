package client_test

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/httpapi/wire"
)

func TestAConflictIsAnErrorButARetryIsNot(t *testing.T) {
	t.Parallel()
	want := oncelog.Receipt{Key: oncelog.Key{Topic: "order", EventID: "a"}, Status: oncelog.Duplicate, ID: 7, Conflict: true}
	for _, joining := range [][]client.Option{nil, {client.WithoutJoining()}} {
		synctest.Test(t, func(t *testing.T) {
			n := newNode(t, says(string(wire.AppendReceipt(nil, &want))))
			receipt, err := newClient(t, []string{n.URL}, joining...).Publish(t.Context(), event("a"))
			require.Equal(t, &oncelog.ConflictError{Key: want.Key, ID: 7}, err)
			require.Equal(t, want, receipt)
			require.False(t, client.Retryable(err))

			retry := oncelog.Receipt{Key: want.Key, Status: oncelog.Duplicate, ID: 7}
			n = newNode(t, says(string(wire.AppendReceipt(nil, &retry))))
			receipt, err = newClient(t, []string{n.URL}, joining...).Publish(t.Context(), event("a"))
			require.NoError(t, err)
			require.Equal(t, retry, receipt)
		})
	}
}
