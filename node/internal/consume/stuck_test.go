package consume

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
)

func TestWhenAnEventCountsAsStuck(t *testing.T) {
	t.Parallel()
	now := time.Now()
	old := now.Add(-time.Hour)
	for name, tc := range map[string]struct {
		failure
		stuck bool
	}{
		"nothing fails":                    {failure{}, false},
		"the first failure in a backlog":   {failure{1, 1, old, now}, false},
		"many attempts within seconds":     {failure{1, 50, now.Add(-time.Second), now}, false},
		"many attempts":                    {failure{1, stuckAttempts, old, now}, true},
		"a long pause, or no worker since": {failure{1, 1, old, old}, true},
	} {
		require.Equal(t, tc.stuck, tc.isStuck(now), name)
	}
}

// The fixture's entries are from 1970, so each failure is old enough.
func TestAStuckConsumerShowsWhatWaits(t *testing.T) {
	t.Parallel()
	k := newKeeper(t)
	k.put(oncelog.ConsumerSettings{Topics: []string{"order*"}, Key: "source"})
	k.publish("order")
	number, ids := k.claim(wire.ClaimRequest{})
	require.Empty(t, k.Troubled())
	k.fail(number, ids)

	settings := k.state().ConsumerSettings
	lanes := newSorter(&settings)
	lane := func(source string) int { return lanes.lane(&oncelog.Record{Event: oncelog.Event{Source: source}}) }
	require.NotEqual(t, lane("order"), lane("order.other"))
	k.publish(slices.Repeat([]string{"order"}, 100)...)
	require.EqualValues(t, 100, k.state().Waiting)
	k.publish(slices.Repeat([]string{"order", "order.other"}, 50)...)
	c := k.state()
	require.EqualValues(t, 201, c.Lag)
	require.EqualValues(t, 1, c.Stuck)
	require.EqualValues(t, 150, c.Waiting, "only the events in the lane of the failing one")
	require.EqualValues(t, 150, c.Failures[0].Waiting)
	require.Len(t, k.Troubled(), 1)

	require.NoError(t, k.RemoveDeadLetter(t.Context(), "c", 1))
	require.Empty(t, k.Troubled())
	c = k.state()
	require.Zero(t, c.Stuck)
	require.Zero(t, c.Waiting)
}

func TestAConsumerIsBlockedExactlyIfItsClaimsMissRemovedEvents(t *testing.T) {
	t.Parallel()
	k := newKeeper(t)
	k.put(oncelog.ConsumerSettings{Topics: []string{"order"}, Lanes: 1})
	for _, topic := range []string{"order", "order", "mail", "mail"} {
		k.publish(topic)
	}
	k.trim("mail")
	require.Empty(t, k.state().Blocked, "another topic")
	number, ids := k.claim(wire.ClaimRequest{})
	k.trim("order")
	require.Empty(t, k.state().Blocked, "a worker already has the removed event")
	_, err := k.Ack(t.Context(), "c", wire.Ack{Claim: number, Events: ids})
	require.NoError(t, err)

	k.publish("order")
	k.publish("order")
	require.EqualValues(t, 2, k.state().Lag)
	k.trim("order")
	_, err = k.Claim(t.Context(), "c", wire.ClaimRequest{Member: "m"})
	require.ErrorIs(t, err, oncelog.ErrTrimmed)
	c := k.state()
	require.Equal(t, "retention", c.Blocked)
	require.Less(t, c.Done, uint64(5), "the removed event isn't done")

	c, err = k.SeekConsumer(t.Context(), "c", 0)
	require.NoError(t, err)
	require.Empty(t, c.Blocked)
}

func TestDeadLettersAreReportedWithoutCountingEvents(t *testing.T) {
	t.Parallel()
	k := withDeadLetters(t)
	clear(k.lags)
	require.Equal(t, []oncelog.Consumer{{Name: "c", Dead: 4}}, k.Troubled())
	k.Stop()
	require.Empty(t, k.lags)
}
