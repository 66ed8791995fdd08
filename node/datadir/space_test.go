package datadir

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestASmallDiskHasASmallReserve(t *testing.T) {
	t.Parallel()
	for size, want := range map[uint64]uint64{200 << 20: 50 << 20, 1 << 30: 256 << 20, 1 << 40: 256 << 20} {
		require.Equal(t, want, reserveOf(size))
	}
}
