package consume

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
)

func TestWithLimitedAttemptsARetryComesBeforeLanesThatAreBehind(t *testing.T) {
	t.Parallel()
	for attempts, want := range map[int][]uint64{5: {6}, oncelog.NoLimit: {1, 2, 4, 5}} {
		k := withThreeLanes(t, attempts)
		failed := []wire.Failure{{ID: 6, Retry: new(time.Duration)}}
		k.mustAck(wire.Ack{Claim: k.claimAs("m", 0).Claim, Events: []uint64{3}, Failed: failed, Release: true})
		require.Equal(t, want, positions(k.claimAs("m", 0)))
	}
}

func TestTheEventsOfALostClaimComeBeforeLanesThatAreBehind(t *testing.T) {
	t.Parallel()
	k := withThreeLanes(t, 5)
	slow := k.claimAs("slow", 1)
	require.Equal(t, []uint64{2, 3}, positions(k.claimAs("dead", 2)))
	k.mustAck(wire.Ack{Claim: slow.Claim, Release: true})
	k.later()
	var order []uint64
	for number, ids := k.claim(wire.ClaimRequest{}); number > 0; {
		order = append(order, ids...)
		number, ids = k.claim(wire.ClaimRequest{Ack: &wire.Ack{Claim: number, Events: ids}})
	}
	require.Equal(t, []uint64{2, 3, 1, 4, 5, 6, 7}, order, "the later events of those lanes wait for their turn")
}
