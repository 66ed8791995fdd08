package metering

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/raftfsm"
)

func TestALaterChangeOfTheClockDoesNotAffectAnEarlierTime(t *testing.T) {
	t.Parallel()
	noon := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	const minute = 60_000
	checkpoints := []raftfsm.TimeCheckpoint{
		{},
		{Tick: 10 * minute, Clock: noon.UnixNano()},
		{Tick: 20 * minute, Clock: noon.Add(10*time.Minute + 24*time.Hour).UnixNano()}, // the clocks have jumped
	}
	for ago, want := range map[time.Duration]time.Duration{
		time.Hour:        -40 * time.Minute,
		20 * time.Minute: 0,
		11 * time.Minute: 9 * time.Minute,
		10 * time.Minute: 10*time.Minute + 24*time.Hour,
	} {
		got, known := clockBefore(checkpoints, 30*minute, ago)
		require.True(t, known)
		require.Equal(t, want, got.Sub(noon), ago)
	}
	_, known := clockBefore(checkpoints[:1], 30*minute, time.Minute)
	require.False(t, known)
}
