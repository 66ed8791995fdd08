package era

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

const keep = time.Hour

// leader applies its own plans to a topic whose events are removed immediately.
type leader struct {
	Topic
	now  time.Time
	next uint32
}

func newLeader() *leader {
	return &leader{Topic: Topic{History: New(0)}, now: time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC), next: FirstNumber}
}

// run stores some keys in each minute, which are dated lead ahead.
func (l *leader) run(d time.Duration, keys uint64, lead time.Duration) {
	for range d / time.Minute {
		l.Last += keys
		l.Current.Stored += keys - 1
		l.Current.AddEvent(l.now.Add(lead).UnixNano())
		l.Tick += 60_001
		l.now = l.now.Add(time.Minute)
		for _, c := range l.Plan(keep, l.now.Add(-keep)) {
			if c.Action == Drop {
				l.Drop(c, l.Moment)
				continue
			}
			l.End(c, l.Moment, l.next)
			l.next++
		}
	}
}

func (l *leader) overdue() string { return l.Overdue(keep, l.now.Add(-keep)) }

func TestATopicKeepsOneAndAHalfTimesKeepKeys(t *testing.T) {
	l := newLeader()
	l.run(2*keep, 1000, 0)
	for range 300 {
		l.run(time.Minute, 1000, 0)
		require.InDelta(t, 75_000, l.Last-l.Expired, 15_000)
		require.LessOrEqual(t, len(l.Live()), 3)
		require.False(t, l.IsTooOld(l.now.Add(-keep).UnixNano()+1))
		require.Empty(t, l.overdue())
	}
}

func TestAQuietTopicKeepsItsKeys(t *testing.T) {
	l := newLeader()
	l.run((MinKeys-1)*time.Minute, 1, 0)
	require.False(t, l.IsDivided())
	l.run(time.Minute, 1, 0)
	require.True(t, l.IsDivided())
}

func TestAWrongDateOnlyPinsItsOwnEra(t *testing.T) {
	l := newLeader()
	for range 8 {
		l.run(keep, 1000, 0)
		l.run(time.Minute, 1000, time.Date(2099, 1, 1, 0, 0, 0, 0, time.UTC).Sub(l.now))
	}
	l.run(100*keep, 1000, 0)
	require.Len(t, l.Live(), 8+3)
	require.LessOrEqual(t, l.Last-l.Expired, uint64(11*30_000))
	require.False(t, l.IsTooOld(l.now.UnixNano()))
	require.Contains(t, l.overdue(), "an event is dated 2099-01-01T00:00:00Z")
}

func TestTheErasOfATopicAreLimited(t *testing.T) {
	l := newLeader()
	l.run(20*keep, 1000, 23*time.Hour)
	require.Len(t, l.Live(), maxEras)
	l.run(200*keep, 1000, 23*time.Hour)
	require.Less(t, l.Last-l.Expired, uint64(48*60_000), "keys expire although the sender's clock stays ahead")

	l = newLeader()
	l.FirstKept = 1
	l.run(20*keep, 1000, 0)
	require.Len(t, l.Live(), usualEras)
	require.False(t, l.HasHorizon())
	require.Contains(t, l.overdue(), "hasn't removed the event at position 1")
}

func TestADamagedHistoryIsRejected(t *testing.T) {
	l := newLeader()
	l.run(3*keep, 1000, 0)
	data := l.AppendTo(nil)
	decoded, err := Decode(data, l.Last)
	require.NoError(t, err)
	require.Equal(t, l.History, decoded)
	for end := range len(data) {
		_, err := Decode(data[:end], l.Last)
		require.Error(t, err, end)
	}
}

func TestADropWaitsADayForAHold(t *testing.T) {
	l := newLeader()
	l.EarliestHold = l.now
	l.run(keep+maxWait, 1000, 0)
	require.False(t, l.HasHorizon())
	require.Contains(t, l.overdue(), "an open hold")
	l.run(keep/2, 1000, 0)
	require.True(t, l.HasHorizon())
}
