package client_test

import (
	"strings"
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

func TestABatchFailsLikeItsFirstEventThatIsNotStored(t *testing.T) {
	t.Parallel()
	key := func(id string) oncelog.Key { return oncelog.Key{Topic: "order", EventID: id} }
	stored := oncelog.Receipt{Key: key("a"), Status: oncelog.Stored, ID: 8}
	retried := oncelog.Receipt{Key: key("b"), Status: oncelog.Duplicate, ID: 6}
	conflicting := oncelog.Receipt{Key: key("c"), Status: oncelog.Duplicate, ID: 7, Conflict: true}
	refused := oncelog.Receipt{Key: key("d"), Status: oncelog.Refused, Meter: "tokens"}
	publish := func(want ...oncelog.Receipt) (err error) {
		synctest.Test(t, func(t *testing.T) {
			var events []oncelog.Event
			var results []string
			for _, r := range want {
				events = append(events, event(r.EventID))
				results = append(results, string(wire.AppendReceipt(nil, &r)))
			}
			n := newNode(t, says(string(wire.AppendBatchHead(nil, want, true))+strings.Join(results, ",")+"]}"))
			var receipts []oncelog.Receipt
			receipts, err = newClient(t, []string{n.URL}).PublishBatch(t.Context(), events)
			require.Equal(t, want, receipts)
		})
		return err
	}
	require.NoError(t, publish(stored, retried))

	for kind, receipts := range map[error][]oncelog.Receipt{
		oncelog.ErrConflict:  {stored, conflicting, refused, retried},
		oncelog.ErrOverLimit: {stored, refused, conflicting, retried},
	} {
		err := publish(receipts...)
		require.ErrorIs(t, err, kind)
		require.Equal(t, &client.BatchError{Receipts: receipts, Index: 1}, err)
		require.EqualError(t, err, "the batch's event at index 1 isn't stored: "+receipts[1].Err().Error())
		require.NotErrorIs(t, err, oncelog.ErrInvalid)
		require.False(t, client.Retryable(err))
	}
}
