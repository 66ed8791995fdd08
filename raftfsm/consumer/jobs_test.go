package consumer

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

// A node that hasn't applied the pause yet still plans claims.
func TestAPausedConsumerOnlyShrinksClaims(t *testing.T) {
	t.Parallel()
	before := State{}.Change(1)
	_, err := before.Put(&Put{Name: "c", Settings: oncelog.ConsumerSettings{Lanes: 2}})
	require.NoError(t, err)
	take := func(c *Change, member string, lane uint8, through uint64) uint64 {
		number, err := c.Take(&Take{Name: "c", Member: member, Selection: SelectionOf(&c.Find("c").Settings), Through: through, Lanes: []SeenLane{{lane, 0}}})
		require.NoError(t, err)
		return number
	}
	require.NotZero(t, take(before, "holder", 0, 5))
	_, err = before.Pause(&Pause{Name: "c"})
	require.NoError(t, err)

	require.NotZero(t, take(before.State.Change(2), "holder", 0, 5))
	require.Zero(t, take(before.State.Change(2), "holder", 0, 6), "more events")
	require.Zero(t, take(before.State.Change(2), "holder", 1, 5), "another lane")
	require.Zero(t, take(before.State.Change(2), "other", 1, 5))
}

func TestRetryingStopsAt11000EventsThatAreSetAside(t *testing.T) {
	t.Parallel()
	c := State{}.Change(1)
	_, err := c.Put(&Put{Name: "c", Tracks: true})
	require.NoError(t, err)
	var last uint64
	retryMore := func(letters int) uint64 {
		own := c.edit("c")
		for range letters {
			last++
			own.Dead = append(own.Dead, last)
		}
		retried, err := c.Retry(&Retry{Name: "c"})
		require.NoError(t, err)
		return retried
	}
	require.EqualValues(t, 10_000, retryMore(10_000))
	require.EqualValues(t, 1000, retryMore(1500))
	require.Zero(t, retryMore(0))
	require.Len(t, c.Find("c").Dead, 500)
}

func TestDelaysAndPausesSurviveTheirEncodings(t *testing.T) {
	t.Parallel()
	for _, where := range [][]string{nil, {"n>1"}} {
		for _, delay := range []time.Duration{0, oncelog.NoDelay, time.Second, oncelog.MaxDelay} {
			put := Put{Name: "c", Tracks: true, Settings: oncelog.ConsumerSettings{Where: where, Delay: delay}}
			decoded, err := DecodePut(put.Encode())
			require.NoError(t, err)
			require.Equal(t, put, decoded)

			c := State{}.Change(7)
			_, err = c.Put(&put)
			require.NoError(t, err)
			for _, resume := range []bool{false, true} {
				_, err = c.Pause(&Pause{Name: "c", Resume: resume})
				require.NoError(t, err)
				loaded, err := decodeConsumer(c.Find("c").Encode())
				require.NoError(t, err)
				require.Equal(t, c.Find("c").Settings, loaded.Settings)
				require.Equal(t, !resume, loaded.IsPaused())
			}
		}
	}
}
