package store

import (
	"fmt"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

// Only the newest blocks stay in memory, and only once they are read.
func TestNewestBlocksAreLimited(t *testing.T) {
	t.Parallel()
	s := openStore(t, vfs.NewMem())
	const written = 100
	payload := `{"text":"` + strings.Repeat("x", 2*newestBytes/written) + `"}`
	for i := range written {
		publish(t, s, event("a", fmt.Sprint(i), payload))
	}
	known := s.gen.newest.from(written, 1)
	require.Len(t, known, 1)
	require.Nil(t, known[0].content.Load())
	require.Empty(t, s.gen.newest.from(1, 1))
	for _, q := range []oncelog.Query{{}, {Topics: []string{"a"}}, {Topics: []string{"a"}, Order: oncelog.ByIDDescending}} {
		require.Len(t, collect(t, s, q), written)
	}
	inMemory := 0
	for _, b := range s.gen.newest.blocks {
		inMemory += b.content.Load().Size()
	}
	require.Greater(t, inMemory, newestBytes*8/10)
	require.LessOrEqual(t, inMemory, newestBytes)
}
