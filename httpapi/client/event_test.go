package client_test

import (
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
)

func TestEvent(t *testing.T) {
	t.Parallel()
	stored := oncelog.Record{ID: 7, Event: event("A/1"), ProcessedAt: event("").Timestamp}
	text := string(wire.AppendRecord(nil, &stored))
	trimmed := &oncelog.TrimmedError{From: 7, First: 9}
	asked := make(chan string, 3)
	node := func(s step) step {
		return func(w http.ResponseWriter, r *http.Request) {
			asked <- r.URL.RequestURI()
			s(w, r)
		}
	}
	n := newNode(t, node(says(text)), node(fails(oncelog.ErrNotFound)), node(fails(trimmed)))
	c := newClient(t, []string{n.URL})
	found, err := c.Event(t.Context(), 7)
	require.NoError(t, err)
	require.Equal(t, stored, found)
	require.Equal(t, "/events/7", <-asked)
	_, err = c.Event(t.Context(), 8)
	require.ErrorIs(t, err, oncelog.ErrNotFound)
	_, err = c.Event(t.Context(), 7)
	require.ErrorIs(t, err, oncelog.ErrTrimmed)
	require.ErrorAs(t, err, &trimmed)
}

func TestEventByKey(t *testing.T) {
	t.Parallel()
	stored := oncelog.Record{ID: 7, Event: event("-A 1"), ProcessedAt: event("").Timestamp}
	none := says("[]")
	for _, c := range []struct {
		steps []step
		want  error
	}{
		{[]step{says("[" + string(wire.AppendRecord(nil, &stored)) + "]")}, nil},
		{[]step{none, none}, oncelog.ErrNotFound},
		{[]step{none, fails(&oncelog.TrimmedError{From: 1, First: 9})}, oncelog.ErrTrimmed},
	} {
		n := newNode(t, c.steps...)
		found, err := newClient(t, []string{n.URL}).EventByKey(t.Context(), stored.Key())
		require.EqualValues(t, len(c.steps), n.requests.Load())
		require.ErrorIs(t, err, c.want)
		if c.want == nil {
			require.Equal(t, stored, found)
		}
	}
	n := newNode(t, says(string(wire.AppendRecord(nil, &stored))+"\n"))
	_, err := newClient(t, []string{n.URL}).EventByKey(t.Context(), oncelog.Key{Topic: "order"})
	require.ErrorIs(t, err, oncelog.ErrNotFound, "no event has an empty event_id")
}
