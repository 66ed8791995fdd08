package bench

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestUseOfThisProcess(t *testing.T) {
	t.Parallel()
	before, err := useOf(os.Getpid())
	require.NoError(t, err)
	require.Greater(t, before.anon, uint64(1<<20))
	require.Greater(t, before.rss, before.anon)
	after := before
	for after.cpu == before.cpu {
		after, err = useOf(os.Getpid())
		require.NoError(t, err)
	}
	require.Greater(t, after.cpu, before.cpu)
	_, err = useOf(-1)
	require.ErrorIs(t, err, os.ErrNotExist)
}
