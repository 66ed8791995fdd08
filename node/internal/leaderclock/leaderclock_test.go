package leaderclock

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/internal/membership"
)

func TestALeaderWhoseClockIsBehindAsksTheOthers(t *testing.T) {
	t.Parallel()
	const hour = time.Hour
	for name, c := range map[string]struct {
		clocks []time.Duration // how far each node is ahead, the leader first
		want   time.Duration
	}{
		"all are right":                    {[]time.Duration{0, 0, 0}, 0},
		"the leader is behind":             {[]time.Duration{-2 * hour, 0, 0}, 0},
		"by less than a second":            {[]time.Duration{-900 * time.Millisecond, 0, 0}, -900 * time.Millisecond},
		"the leader is ahead":              {[]time.Duration{hour, 0, 0}, hour},
		"another one is ahead":             {[]time.Duration{0, hour, 0}, 0},
		"of two that answer one is behind": {[]time.Duration{-hour, 0}, -hour},
		"no quorum answers":                {[]time.Duration{-hour}, -hour},
	} {
		synctest.Test(t, func(t *testing.T) {
			answers := make(map[uuid.UUID]membership.Status)
			for i, ahead := range c.clocks {
				answers[uuid.UUID{byte(i + 1)}] = membership.Status{Clock: time.Now().Add(ahead)}
			}
			own := c.clocks[0]
			clock := Clock{Own: func() time.Time { return time.Now().Add(own) }}
			require.Equal(t, own, time.Until(clock.Now()), "nothing is known yet")
			_, err := clock.Quorum()
			require.ErrorIs(t, err, oncelog.ErrUnavailable)
			clock.Learn([]uuid.UUID{{1}, {2}, {3}}, answers)
			time.Sleep(10 * time.Second)
			require.Equal(t, c.want, time.Until(clock.Now()), name)
			own = 0
			require.Zero(t, time.Until(clock.Now()), "%s, and then the leader's clock is set right", name)
		})
	}
}

func TestAnEstimateFollowsMostClocks(t *testing.T) {
	t.Parallel()
	const hour = time.Hour
	for name, c := range map[string]struct {
		clocks       []time.Duration // how far each node that responds is ahead, this one first
		want, offset time.Duration
		isSure       bool
	}{
		"slightly behind":       {[]time.Duration{-time.Second, 0, 0}, -time.Second, -time.Second, true},
		"behind":                {[]time.Duration{-hour, 0, 0}, 0, -hour, true},
		"ahead":                 {[]time.Duration{hour, 0, 0}, 0, hour, true},
		"another one is ahead":  {[]time.Duration{0, hour, 0}, 0, 0, true},
		"two respond and agree": {[]time.Duration{0, 0}, 0, 0, true},
		"two respond":           {[]time.Duration{-hour, 0}, -hour, -hour, false},
		"no quorum responds":    {[]time.Duration{hour}, hour, 0, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			voters, answers := []uuid.UUID{{1}, {2}, {3}}, make(map[uuid.UUID]membership.Status)
			for i, ahead := range c.clocks {
				answers[voters[i]] = membership.Status{Clock: time.Now().Add(ahead)}
			}
			clock := Clock{Self: voters[0], Own: func() time.Time { return time.Now().Add(c.clocks[0]) }}
			clock.Learn(voters, answers)
			time.Sleep(hour)
			clock.Learn(voters, nil) // it remembers the nodes that are down
			e := clock.Estimate()
			require.Equal(t, c.want, time.Until(e.Time()), name)
			require.Equal(t, c.offset, e.Offset(), name)
			stamp, isSure := clock.Stamp()
			require.Equal(t, c.isSure, isSure, name)
			require.Equal(t, !isSure, clock.MayBeGuess(stamp), name)
			require.False(t, clock.MayBeGuess(stamp.Add(-hour)), name)
			time.Sleep(guessLifetime)
			require.False(t, clock.MayBeGuess(stamp), name)
		})
	}
}

// A suspend stops the monotonic clock, so it looks just like someone setting the node's own clock.
func TestAJumpOfTheOwnClockLeavesTheTimeInDoubt(t *testing.T) {
	t.Parallel()
	const hour = time.Hour
	for name, c := range map[string]struct {
		own, others  time.Duration // how far the clocks jump
		responding   int           // how many nodes respond afterwards, this one first
		want         time.Duration
		isSureAtLast bool
	}{
		"a suspend":                    {hour, hour, 3, hour, true},
		"a suspend, and one is down":   {hour, hour, 2, hour, true},
		"a suspend, and both are down": {hour, hour, 1, hour, false},
		"set ahead":                    {hour, 0, 3, 0, true},
		"set back":                     {-hour, 0, 3, 0, true},
		"set back, and one is down":    {-hour, 0, 2, -hour, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			voters, ahead := []uuid.UUID{{1}, {2}, {3}}, make([]time.Duration, 3)
			clock := Clock{Self: voters[0], Own: func() time.Time { return time.Now().Add(ahead[0]) }}
			ask := func(nodes int) {
				answers := make(map[uuid.UUID]membership.Status)
				for i, id := range voters[:nodes] {
					answers[id] = membership.Status{Clock: time.Now().Add(ahead[i])}
				}
				clock.Learn(voters, answers)
			}
			ask(3)
			ahead = []time.Duration{c.own, c.others, c.others}
			e := clock.Estimate()
			require.False(t, e.IsSure(), name)
			require.Equal(t, e.Own, e.Time(), name)
			require.WithinRange(t, time.Now().Add(c.others), e.Earliest, e.Latest, name)

			ask(c.responding)
			e = clock.Estimate()
			require.Equal(t, c.isSureAtLast, e.IsSure(), name)
			require.Equal(t, c.want, time.Until(e.Time()), name)
		})
	}
}
