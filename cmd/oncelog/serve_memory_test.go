package main

import (
	"runtime/debug"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestMemoryFlags(t *testing.T) {
	o, err := settings(t, "cache-mib = 512\nrow-cache-mib = 400\nkey-cache-mib = 900\n", "--filter-mib", "64", "--memtable-mib", "32")
	require.NoError(t, err)
	require.EqualValues(t, 512<<20, o.node.CacheBytes)
	require.EqualValues(t, 900<<20, o.node.KeyCacheBytes)
	require.EqualValues(t, 64<<20, o.node.FilterBytes)
	require.EqualValues(t, 32<<20, o.node.MemTableBytes)
	require.EqualValues(t, 400<<20, o.node.RowCacheBytes)

	for flag, value := range map[string]string{
		"--cache-mib": "0", "--filter-mib": "65537", "--memtable-mib": "1025", "--row-cache-mib": "-1",
	} {
		_, err := settings(t, "", flag, value)
		require.ErrorContains(t, err, flag+" "+value+": must be 1 to ")
	}
}

func TestGOGCTakesPrecedence(t *testing.T) {
	percent := debug.SetGCPercent(100)
	t.Cleanup(func() { debug.SetGCPercent(percent) })

	t.Setenv("GOGC", "50")
	setGCPercent(loadGCPercent)
	require.Equal(t, 100, debug.SetGCPercent(100))

	t.Setenv("GOGC", "")
	setGCPercent(loadGCPercent)
	require.Equal(t, loadGCPercent, debug.SetGCPercent(100))
}
