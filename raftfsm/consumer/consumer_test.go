package consumer

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

// After a seek, an event can become a dead letter a second time. A node that restarts finds only
// one dead letter for it in its store, so the other nodes must have only one too.
func TestAnEventIsOneDeadLetter(t *testing.T) {
	t.Parallel()
	c := State{}.Change(0)
	_, err := c.Put(&Put{Name: "c", Settings: oncelog.ConsumerSettings{Lanes: 1}})
	require.NoError(t, err)
	for range 2 {
		number, err := c.Take(&Take{Name: "c", Member: "m", Selection: SelectionOf(&c.Find("c").Settings), Through: 1, Lanes: []SeenLane{{0, 0}}})
		require.NoError(t, err)
		_, err = c.Ack(&Ack{Name: "c", Claim: number, Steps: []Step{{Failed: 1, GiveUp: true}}})
		require.NoError(t, err)
		_, err = c.Seek(&Seek{Name: "c"})
		require.NoError(t, err)
	}
	require.Equal(t, []uint64{1}, c.Find("c").Dead)
}

// Each request for statistics computes the digest. If that copied all consumers at once, a few requests could
// stall a node with many large consumers.
func TestPiecesDoNotGrowWithTheNumberOfConsumers(t *testing.T) {
	t.Parallel()
	c := State{}.Change(0)
	for _, name := range []string{"a", "b", "c"} {
		_, err := c.Put(&Put{Name: name, Settings: oncelog.ConsumerSettings{Lanes: oncelog.MaxLanes}})
		require.NoError(t, err)
	}
	pieces := slices.Collect(c.Pieces())
	require.Len(t, pieces, 1+3, "the clock, and each consumer")
	for _, piece := range pieces {
		require.Less(t, len(piece), 2*len(c.Find("a").Encode()))
	}
	require.Empty(t, slices.Collect(State{}.Pieces()))
}

// A plan that was made for old settings would skip the events of a new topic, or use the lanes of
// another consumer that now has the same name.
func TestAPlanOfOtherSettings(t *testing.T) {
	t.Parallel()
	put := func(c *Change, s oncelog.ConsumerSettings) {
		_, err := c.Put(&Put{Name: "c", Settings: s})
		require.NoError(t, err)
	}
	old := State{}.Change(0)
	put(old, oncelog.ConsumerSettings{Topics: []string{"a"}})
	plan := NewPlan(old.Find("c"), "m", 0, 16, func(int) bool { return false })
	plan.Add(2, 0)
	take, _ := plan.Take()

	c := old.State.Change(0)
	put(c, oncelog.ConsumerSettings{Topics: []string{"a"}, MaxAttempts: 2})
	_, err := c.Take(&take)
	require.NoError(t, err, "the events and their lanes are the same")

	c = old.State.Change(0)
	put(c, oncelog.ConsumerSettings{Topics: []string{"a", "b"}})
	_, err = c.Take(&take)
	require.ErrorIs(t, err, ErrChanged)

	c = old.State.Change(0)
	_, err = c.Delete(&Delete{Name: "c"})
	require.NoError(t, err)
	put(c, oncelog.ConsumerSettings{Topics: []string{"a"}, Key: "source"})
	_, err = c.Take(&take)
	require.ErrorIs(t, err, ErrChanged)
}

// While a slow worker holds one lane, the other workers keep looking for events. They must not
// start with the same events each time.
func TestFreeLanesPassABusyOne(t *testing.T) {
	t.Parallel()
	c := State{}.Change(0)
	_, err := c.Put(&Put{Name: "c", Settings: oncelog.ConsumerSettings{Lanes: 2}})
	require.NoError(t, err)
	plan := func(member string, events int) (t Take, worth bool) {
		p := NewPlan(c.Find("c"), member, 0, 1, func(int) bool { return false })
		for id := 1; id <= events && !p.Ended(); id++ {
			p.Add(uint64(id), 0)
		}
		return p.Take()
	}
	take, _ := plan("slow", 1)
	_, err = c.Take(&take)
	require.NoError(t, err)
	_, worth := plan("other", 10)
	require.False(t, worth, "few events are no reason to write")
	take, worth = plan("other", 1000)
	require.True(t, worth)
	_, err = c.Take(&take)
	require.NoError(t, err)
	after, free := NewPlan(c.Find("c"), "other", 0, 1, func(int) bool { return false }).From()
	require.True(t, free)
	require.Equal(t, uint64(1000), after)
}

// If the consumer no longer selects an event, the event's failed attempts don't count for the next
// one.
func TestNewTopicsCountNoOldAttempts(t *testing.T) {
	t.Parallel()
	c := State{}.Change(0)
	put := func(s oncelog.ConsumerSettings) {
		_, err := c.Put(&Put{Name: "c", Settings: s})
		require.NoError(t, err)
	}
	put(oncelog.ConsumerSettings{Topics: []string{"a"}, Lanes: 1})
	number, err := c.Take(&Take{Name: "c", Member: "m", Selection: SelectionOf(&c.Find("c").Settings), Through: 1, Lanes: []SeenLane{{0, 0}}})
	require.NoError(t, err)
	_, err = c.Ack(&Ack{Name: "c", Claim: number, Steps: []Step{{Failed: 1}}})
	require.NoError(t, err)
	put(oncelog.ConsumerSettings{Topics: []string{"a"}, MaxAttempts: 3})
	require.Equal(t, uint64(1), c.Find("c").Lanes[0].Fails)
	put(oncelog.ConsumerSettings{Topics: []string{"b"}})
	require.Zero(t, c.Find("c").Lanes[0].Fails)
}

// The number of remembered claims is part of the replicated state. Clients see the effect when a
// claim is forgotten.
func TestAnAckCanBeSaidAgainForAWhile(t *testing.T) {
	t.Parallel()
	c := State{}.Change(0)
	_, err := c.Put(&Put{Name: "c", Settings: oncelog.ConsumerSettings{Lanes: 1}})
	require.NoError(t, err)
	var first Ack
	for i := range uint64(65) {
		if i > 0 {
			ended, err := c.Ack(&first)
			require.NoError(t, err)
			require.Equal(t, uint64(1), ended)
		}
		take := &Take{Name: "c", Member: "m", Selection: SelectionOf(&c.Find("c").Settings), Through: i + 1, Lanes: []SeenLane{{0, i}}}
		number, err := c.Take(take)
		require.NoError(t, err)
		ack := Ack{Name: "c", Claim: number, Sum: i, All: true}
		_, err = c.Ack(&ack)
		require.NoError(t, err)
		if i == 0 {
			first = ack
		}
	}
	_, err = c.Ack(&first)
	require.ErrorIs(t, err, ErrLost)
}
