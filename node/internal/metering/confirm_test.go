package metering

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/internal/part"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// follower is a lagging node that has applied a meter by the minute, and has a leader.
type follower struct {
	*lagging
	// leader is the state of the leader, which applies each change immediately.
	leader *lagging
	// delay is how long the leader's response takes. err replaces it. isCutOff also makes catching up fail.
	delay    time.Duration
	err      error
	isCutOff atomic.Bool
	// asked and caughtUp count the calls.
	asked, caughtUp atomic.Int32
}

const rateKeep = time.Hour

func newFollower(t *testing.T) *follower {
	t.Helper()
	f := &follower{lagging: newLagging(t), leader: newLagging(t)}
	f.Node = f
	f.Cluster = &part.Funcs{CatchUpFunc: func(ctx context.Context) error {
		f.caughtUp.Add(1)
		if f.isCutOff.Load() {
			return oncelog.ErrUnavailable
		}
		return f.catchUp(ctx)
	}}
	f.leader.Cluster = &part.Funcs{CatchUpFunc: func(context.Context) error { return nil }}
	f.createRate()
	require.NoError(t, f.catchUp(t.Context()))
	return f
}

func (f *follower) LeaderBasis(ctx context.Context) (Basis, error) {
	f.asked.Add(1)
	if f.isCutOff.Load() {
		<-ctx.Done()
		return Basis{}, ctx.Err()
	}
	if f.err != nil {
		return Basis{}, f.err
	}
	b, err := f.leader.Basis(ctx)
	time.Sleep(f.delay)
	return b, err
}

// commit applies a change on the leader, and leaves it to the follower's next catching up.
func (f *follower) commit(c store.MeterChange) {
	f.behind = append(f.behind, c)
	f.leader.behind = []store.MeterChange{c}
	require.NoError(f.t, f.leader.catchUp(f.t.Context()))
	if c.Retention == nil {
		f.leader.lastChange.Store(f.AppliedIndex() + 1)
	}
}

func (f *follower) createRate() {
	definition, err := meter.Define(&oncelog.Meter{Name: "rate", Topics: []string{"usage"}, Window: "1m", Keep: "1h"})
	require.NoError(f.t, err)
	f.last++
	m, err := meter.Decode(f.last, definition)
	require.NoError(f.t, err)
	f.commit(store.MeterChange{Create: m})
}

func (f *follower) replaceRate() {
	f.commit(store.MeterChange{Remove: f.last})
	f.createRate()
}

// checkAt returns the number of the meter that an event with a timestamp gets.
func (f *follower) checkAt(timestamp time.Time) (number uint32, err error) {
	e := oncelog.Event{Topic: "usage", EventID: "1", Timestamp: timestamp, Payload: []byte("{}"), Limits: oncelog.Limits{"rate": "1"}}
	checked, err := f.Check(f.t.Context(), []oncelog.Event{e}, true)
	if err != nil {
		return 0, err
	}
	return checked.Limits[0][0].Meter, nil
}

func (f *follower) requireNumber(want uint32) {
	f.t.Helper()
	number, err := f.checkAt(time.Now())
	require.NoError(f.t, err)
	require.Equal(f.t, want, number)
}

// follow runs followLeader until the test ends.
func (f *follower) follow() {
	var running sync.WaitGroup
	running.Go(func() { f.followLeader(f.t.Context()) })
	f.t.Cleanup(running.Wait)
}

func TestAFollowerThatAgreesChecksWithoutCatchingUp(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFollower(t)
		f.delay = 10 * time.Millisecond
		f.follow()
		for range 2 {
			time.Sleep(time.Second)
			before := f.asked.Load()
			time.Sleep(time.Minute)
			require.Equal(t, before, f.asked.Load(), "an idle node asks nothing")

			var checks sync.WaitGroup
			for range 10 {
				checks.Go(func() {
					_, err := f.checkAt(time.Now())
					assert.NoError(t, err)
				})
			}
			checks.Wait()
			require.Equal(t, before+1, f.asked.Load(), "the first checks after a pause share a request")

			for range 100 {
				time.Sleep(50 * time.Millisecond)
				begin := time.Now()
				f.requireNumber(1)
				require.Zero(t, time.Since(begin), "the later ones wait for nothing")
			}
		}
		require.Zero(t, f.caughtUp.Load())
	})
}

func TestAFollowerUsesNoMeterThatWasRemovedASecondAgo(t *testing.T) {
	t.Parallel()
	for name, prepare := range map[string]func(*follower){
		"after a pause":      func(*follower) {},
		"while it checks":    (*follower).follow,
		"with a slow leader": func(f *follower) { f.delay = 900 * time.Millisecond },
		"with an older one":  func(f *follower) { f.err = oncelog.ErrNotApplied },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFollower(t)
				prepare(f)
				begin := time.Now()
				f.requireNumber(1)
				f.replaceRate() // a slow leader may have done this right after it read its basis
				time.Sleep(maxStaleness - time.Since(begin))
				f.requireNumber(2)
			})
		})
	}
}

func TestOnlyOneCheckWaitsForALeaderThatIsTooSlow(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFollower(t)
		f.delay = 2 * maxStaleness
		for range 3 {
			f.requireNumber(1)
			time.Sleep(2 * maxStaleness)
		}
		require.EqualValues(t, 1, f.asked.Load())
		require.EqualValues(t, 3, f.caughtUp.Load())
	})
}

func TestAFollowerThatIsCutOffChecksForLessThanASecond(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFollower(t)
		f.follow()
		f.requireNumber(1)
		f.isCutOff.Store(true)
		time.Sleep(maxStaleness)
		_, err := f.checkAt(time.Now())
		require.ErrorIs(t, err, oncelog.ErrNotApplied)
		require.ErrorContains(t, err, "only be checked with a majority")
	})
}

func TestAHorizonOnlyMakesLateEventsCatchUp(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f, horizon := newFollower(t), time.Now().Add(-rateKeep)
		f.commit(store.MeterChange{Retention: &store.RetentionChange{
			Meter: 1, Kind: store.AdvanceHorizon, Keep: rateKeep, Horizon: horizon,
		}})
		_, err := f.checkAt(horizon)
		require.NoError(t, err)
		require.Zero(t, f.caughtUp.Load())

		_, err = f.checkAt(horizon.Add(-time.Second))
		require.ErrorIs(t, err, oncelog.ErrInvalid)
		require.ErrorContains(t, err, windowHasExpired)
	})
}
