package consumer

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

// failing returns a change with a consumer whose first event, in lane 0, has failed the given
// number of times.
func failing(t *testing.T, p Put, times int) *Change {
	t.Helper()
	p.Name = "c"
	c := State{}.Change(7)
	_, err := c.Put(&p)
	require.NoError(t, err)
	for range times {
		c.fail(t, Step{Failed: 1, Reason: "away"})
	}
	return c
}

// fail claims the first event of lane 0 and reports it as failed.
func (c *Change) fail(t *testing.T, s Step) {
	t.Helper()
	c.Tick += 1 << 20
	own := c.Find("c")
	number, err := c.Take(&Take{Name: "c", Member: "m", Selection: SelectionOf(&own.Settings), Through: 1, Alone: true, Lanes: []SeenLane{{0, 0}}})
	require.NoError(t, err)
	require.NotZero(t, number)
	_, err = c.Ack(&Ack{Name: "c", Claim: number, Steps: []Step{s}})
	require.NoError(t, err)
}

// The entries of earlier versions must keep their meaning. Otherwise, the nodes' states would
// differ.
func TestWhatEntriesMeanNeverChanges(t *testing.T) {
	t.Parallel()
	require.Equal(t, 5, failing(t, Put{}, 0).Find("c").Settings.MaxAttempts)
	require.Equal(t, []uint64{1}, failing(t, Put{}, 5).Find("c").Dead)
	require.Empty(t, failing(t, Put{}, 4).Find("c").Failing, "a consumer of an earlier version has the state it had there")
	require.Equal(t, uint64(8000), failing(t, Put{}, 4).Find("c").Lanes[0].Wait-4<<20)
	limited := Put{Settings: oncelog.ConsumerSettings{MaxAttempts: 100}}
	require.Equal(t, uint64(256_000), failing(t, limited, 20).Find("c").Lanes[0].Wait-20<<20)
	require.Equal(t, 10_000, maxDeadLetters, "nodes with another limit would grant other claims")
	require.Equal(t, 1000, maxConsumers)
	require.Equal(t, oncelog.ConsumerSettings{Key: "event_id", Lanes: 16, Lease: 30 * time.Second, MaxAttempts: 5}, failing(t, Put{}, 0).Find("c").Settings)
}

// Every limit that the API accepts must fit into the log.
func TestTheLogHasRoomForAllSettings(t *testing.T) {
	t.Parallel()
	for name, limits := range map[string][2]int{
		"consumers": {oncelog.MaxConsumers, maxConsumers}, "dead letters": {oncelog.MaxDeadLetters, maxDeadLetters},
		"name": {oncelog.MaxConsumerName, maxNameBytes}, "topics": {oncelog.MaxConsumerTopics, maxTopics},
		"topic": {oncelog.MaxNameBytes, maxTextBytes}, "member": {oncelog.MaxMemberBytes, maxMemberBytes},
		"reason": {oncelog.MaxReasonBytes, maxReasonBytes}, "lanes": {oncelog.MaxLanes, maxLanes},
		"lease": {int(oncelog.MaxLease), int(maxLease)}, "conditions": {oncelog.MaxConditions, maxConditions},
		"condition": {oncelog.MaxConditionBytes, maxConditionBytes},
	} {
		require.LessOrEqual(t, limits[0], limits[1], name)
	}
}

// Without a limit, an event is retried until it's done. Its lane waits for it, unless the order
// doesn't matter.
func TestNoEventIsSkippedWithoutALimit(t *testing.T) {
	t.Parallel()
	for name, settings := range map[string]oncelog.ConsumerSettings{"ordered by key": {Key: "source"}, "one lane": {Lanes: 1}} {
		c := failing(t, Put{Tracks: true, Settings: settings}, 200).Find("c")
		require.Empty(t, c.Dead, name)
		require.Zero(t, c.Lanes[0].Done, name)
		require.Equal(t, uint64(60_000), c.Lanes[0].Wait-200<<20, name)
		require.Equal(t, []Failing{{ID: 1, Attempts: 200}}, c.Failing, name)
	}

	change := failing(t, Put{Tracks: true}, 5)
	c := change.Find("c")
	require.Equal(t, uint64(1), c.Lanes[0].Done, "the lane moves on")
	require.Equal(t, []Failing{{ID: 1, Aside: true, Attempts: 5, Wait: change.Tick + 16_000}}, c.Failing)
	redelivery := &Take{Name: "c", Member: "m", Selection: SelectionOf(&c.Settings), Through: 1, Redeliveries: []Redelivery{{ID: 1}}}
	number, err := change.Take(redelivery)
	require.NoError(t, err)
	require.Zero(t, number, "its pause isn't over")
	change.Tick += 16_000
	number, err = change.Take(redelivery)
	require.NoError(t, err)
	_, err = change.Ack(&Ack{Name: "c", Claim: number, All: true})
	require.NoError(t, err)
	require.Empty(t, change.Find("c").Failing)
	require.True(t, change.Troubles[len(change.Troubles)-1].Over)
}

// Someone may set a limit later, or skip a single event.
func TestAPersonEndsTheRetries(t *testing.T) {
	t.Parallel()
	c := failing(t, Put{Tracks: true, Settings: oncelog.ConsumerSettings{Key: "source"}}, 7)
	_, err := c.Put(&Put{Name: "c", Tracks: true, Settings: oncelog.ConsumerSettings{MaxAttempts: 3}})
	require.NoError(t, err)
	c.fail(t, Step{Failed: 1, Reason: "away"})
	require.Equal(t, []uint64{1}, c.Find("c").Dead)
	require.Empty(t, c.Find("c").Failing)

	for _, key := range []string{"source", "event_id"} { // the lane waits for the event, or the event was set aside
		c = failing(t, Put{Tracks: true, Settings: oncelog.ConsumerSettings{Key: key}}, 5)
		removed, err := c.Delete(&Delete{Name: "c", Letter: 1})
		require.NoError(t, err)
		require.Equal(t, uint64(1), removed)
		require.Empty(t, c.Find("c").Failing)
		require.Empty(t, c.Find("c").Dead)
		require.Equal(t, Lane{Done: 1, Suspect: 1}, c.Find("c").Lanes[0])
	}
}

// If too many events are set aside, further failing events block their lanes. This bounds the
// memory that an outage can fill.
func TestEventsThatAreSetAsideAreBounded(t *testing.T) {
	t.Parallel()
	c := failing(t, Put{Tracks: true}, 0)
	own := c.edit("c")
	for id := range uint64(MaxAside) {
		own.Failing = append(own.Failing, Failing{ID: id + 2, Aside: true})
	}
	for range 9 {
		c.fail(t, Step{Failed: 1, Reason: "away"})
	}
	require.Zero(t, c.Find("c").Lanes[0].Done)
	require.Equal(t, MaxAside, c.Find("c").Aside())
}

// A worker claims dead letters separately. If a dead letter succeeds, it's removed. If it fails,
// its new reason is kept.
func TestDeadLettersAreClaimed(t *testing.T) {
	t.Parallel()
	c := failing(t, Put{}, 0)
	own := c.edit("c")
	own.Dead = []uint64{3, 5, 9}
	take := func(member string, ids ...uint64) uint64 {
		t.Helper()
		p := &Take{Name: "c", Member: member, Selection: SelectionOf(&own.Settings), Through: 9, Dead: true}
		for _, id := range ids {
			p.Redeliveries = append(p.Redeliveries, Redelivery{ID: id, Attempts: 5})
		}
		number, err := c.Take(p)
		require.NoError(t, err)
		return number
	}
	first := take("a", 3, 5, 7)
	require.Equal(t, []Redelivery{{3, 5}, {5, 5}}, c.Find("c").Claim(first).Redeliveries, "7 isn't a dead letter")
	require.True(t, c.Find("c").Tracks, "or the store would lose the claim")
	require.Zero(t, take("b", 3), "another worker has it")
	_, err := c.Ack(&Ack{Name: "c", Claim: first, Steps: []Step{{Failed: 5, Reason: "still away"}}, All: true})
	require.NoError(t, err)
	require.Equal(t, []uint64{5, 9}, c.Find("c").Dead)
	require.Equal(t, []Letter{
		{Consumer: "c", ID: 3, Removed: true}, {Consumer: "c", ID: 5, Attempts: 6, Reason: "still away", GivenUpAt: 7},
	}, c.Letters)
	take("a", 9)
	c.Tick += 1 << 20
	require.NotZero(t, take("b", 9), "the lease of the first worker is over")
	require.Equal(t, []uint64{5, 9}, c.Find("c").Dead)
}

// If a worker dies with several separate events, each of them is delivered alone next time, and
// none has used up an attempt.
func TestAWorkerDiesWithEventsThatWereSetAside(t *testing.T) {
	t.Parallel()
	c := failing(t, Put{Tracks: true}, 0)
	own := c.edit("c")
	own.Failing = []Failing{{ID: 2, Aside: true, Attempts: 5}, {ID: 3, Aside: true, Attempts: 5}}
	take := func(redeliveries ...Redelivery) *Claim {
		t.Helper()
		number, err := c.Take(&Take{Name: "c", Member: "m", Selection: SelectionOf(&own.Settings), Through: 3, Redeliveries: redeliveries})
		require.NoError(t, err)
		return c.Find("c").Claim(number)
	}
	require.Len(t, take(Redelivery{ID: 2}, Redelivery{ID: 3}).Redeliveries, 2)
	c.edit("c").Claims[0].Member = "dead"
	c.Tick += 1 << 20
	require.Nil(t, take(Redelivery{ID: 2}, Redelivery{ID: 3}))
	require.Equal(t, []Failing{{ID: 2, Aside: true, Attempts: 5, Suspect: true}, {ID: 3, Aside: true, Attempts: 5, Suspect: true}}, c.Find("c").Failing)
	require.Equal(t, []Redelivery{{2, 5}}, take(Redelivery{ID: 2}).Redeliveries)
	c.edit("c").Claims[0].Member = "dead"
	c.Tick += 1 << 20
	take(Redelivery{ID: 2})
	require.Equal(t, uint64(6), c.Find("c").FindFailing(2).Attempts, "it was alone")
}

// Someone skips an event while a worker is processing it, and the worker dies. The next event must
// not count as failed.
func TestAnEventIsSkippedWhileAWorkerHasIt(t *testing.T) {
	t.Parallel()
	c := failing(t, Put{Tracks: true, Settings: oncelog.ConsumerSettings{Key: "source"}}, 1)
	c.Tick += 1 << 20
	take := &Take{
		Name: "c", Member: "dead", Selection: SelectionOf(&c.Find("c").Settings), Through: 1, Alone: true, Lanes: []SeenLane{{0, 0}},
	}
	number, err := c.Take(take)
	require.NoError(t, err)
	require.NotZero(t, number)
	_, err = c.Delete(&Delete{Name: "c", Letter: 1})
	require.NoError(t, err)
	c.Tick += 1 << 20
	take.Member, take.Through, take.Lanes = "m", 2, []SeenLane{{0, 1}}
	number, err = c.Take(take)
	require.NoError(t, err)
	require.NotZero(t, number, "the next event has no pause")
	require.Equal(t, Lane{Done: 1, Claim: number, Suspect: 1}, c.Find("c").Lanes[0])
}
