package node

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/raftfsm/store"
)

func TestASmallKeyCacheOnlyWarnsIfItsReadsTakeLong(t *testing.T) {
	t.Parallel()
	n, m := new(Node), store.Memory{KeyCacheIsShort: true}
	require.Empty(t, n.memoryWarning(m))
	require.True(t, n.memorySettings(m)[0].isShort, "the metric still shows the shortage")
	m.KeyWaitIsLong = true
	require.Contains(t, n.memoryWarning(m), "raise key-cache-mib")
}
