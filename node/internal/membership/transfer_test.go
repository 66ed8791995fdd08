package membership

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTheBestTransferTarget(t *testing.T) {
	t.Parallel()
	ahead, behind := Target{Status: Status{Applied: 9}}, Target{Status: Status{Applied: 7}}
	full := Target{Status: Status{Applied: 9, DiskLow: true}}
	require.True(t, ahead.isBetterThan(behind))
	require.False(t, behind.isBetterThan(ahead))
	require.True(t, behind.isBetterThan(full), "room on the disk is more important")
	require.False(t, full.isBetterThan(behind))
}
