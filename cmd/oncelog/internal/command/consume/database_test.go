package consume

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Transactions are large while they are quick, and small while a statement is slow.
func TestSizeOfTransactions(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		size, events int
		took         time.Duration
		next         int
	}{
		{16, 16, time.Second, 64}, // A distant server needs most of the time for the round trips.
		{16, 3, time.Second, 16},
		{400, 400, time.Second, 1000},
		{1000, 1000, time.Second, 1000},
		{1000, 1000, 7 * time.Second, 1000},
		{1000, 1000, 9 * time.Second, 250},
		{16, 2, time.Minute, 1},
	} {
		require.Equal(t, c.next, nextSize(c.size, c.events, c.took), "%+v", c)
	}
}

// After the server has ended a large transaction, claims stay small for a while.
func TestClaimsShrinkAfterAFailedTransaction(t *testing.T) {
	t.Parallel()
	size := claimSize{events: 1000}
	size.shrink(1000, 10*time.Second)
	size.adjust(250, time.Second)
	require.Equal(t, 250, size.events)
	size.growAfter = time.Now().Add(-time.Second)
	size.adjust(250, time.Second)
	require.Equal(t, 1000, size.events)
	size.shrink(1, time.Second)
	require.Equal(t, firstClaim, size.events)
}
