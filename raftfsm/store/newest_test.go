package store

import (
	"fmt"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

// Only the newest blocks stay in memory, and only once they are read.
func TestNewestBlocksAreLimited(t *testing.T) {
	t.Parallel()
	s := openStore(t, vfs.NewMem())
	const written = 100
	payload := `{"text":"` + strings.Repeat("x", 2*view.NewestBytes/written) + `"}`
	for i := range written {
		publish(t, s, event("a", fmt.Sprint(i), payload))
	}
	known := s.gen.blocks.NewestFrom(written, 1)
	require.Len(t, known, 1)
	require.Zero(t, known[0].LoadedBytes())
	require.Empty(t, s.gen.blocks.NewestFrom(1, 1))
	for _, q := range []oncelog.Query{{}, {Topics: []string{"a"}}, {Topics: []string{"a"}, Order: oncelog.ByIDDescending}} {
		require.Len(t, collect(t, s, q), written)
	}
	inMemory := 0
	for id := uint64(1); id <= written; id++ {
		for _, b := range s.gen.blocks.NewestFrom(id, 1) {
			inMemory += b.LoadedBytes()
		}
	}
	require.Greater(t, inMemory, view.NewestBytes*8/10)
	require.LessOrEqual(t, inMemory, view.NewestBytes)
}
