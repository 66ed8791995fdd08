package store

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
)

// openSaved opens a stream that is stored as a part of a larger file.
func openSaved(stream []byte) (*Checkpoint, error) {
	const before, behind = "header", "more"
	file := bytes.NewReader(slices.Concat([]byte(before), stream, []byte(behind)))
	return OpenArchive(context.Background(), file, int64(len(before)), file.Size()-int64(len(behind)), Options{})
}

func TestASavedStreamHasTheStateOfItsStore(t *testing.T) {
	t.Parallel()
	state, stream := sender(t)
	c, err := openSaved(stream)
	require.NoError(t, err)
	require.Equal(t, state.Applied, c.RaftPosition())
	require.Equal(t, state, c.State())
	entries, err := c.Metadata()
	require.NoError(t, err)
	require.Equal(t, map[string][]byte{"session": []byte("of the sender")}, entries)
	r := c.Reader()
	again, err := io.ReadAll(r)
	require.NoError(t, err)
	require.Equal(t, stream, again)
	require.NoError(t, r.Close())
	require.NoError(t, c.Close())
}

// A stream is rejected if it ends too early or too late, or if a single bit has changed.
func TestADamagedSavedStreamIsRefused(t *testing.T) {
	t.Parallel()
	_, stream := sender(t)
	for _, length := range []int{0, 1, streamHeader - 1, streamHeader, streamHeader + 1, len(stream) / 2, len(stream) - 4, len(stream) - 1} {
		_, err := openSaved(stream[:length])
		require.ErrorIs(t, err, oncelog.ErrCorrupt, "the first %d of %d bytes", length, len(stream))
	}
	_, err := openSaved(append(bytes.Clone(stream), 0))
	require.ErrorIs(t, err, oncelog.ErrCorrupt)

	const seed = 7
	random := rand.New(rand.NewPCG(seed, seed))
	for i := range 500 {
		at := i % len(stream)
		if i >= 100 {
			at = random.IntN(len(stream))
		}
		damaged := bytes.Clone(stream)
		damaged[at] ^= 1 << random.IntN(8)
		_, err := openSaved(damaged)
		require.True(t, isRejection(err), "byte %d of %d: %v", at, len(stream), err)
	}
}

// If the sender's disk is corrupted, the checksums of its stream are still right.
func TestASavedStreamOfADamagedStoreIsRefused(t *testing.T) {
	t.Parallel()
	s := openStore(t, vfs.NewMem())
	for i := range 3 {
		publish(t, s, event("a", fmt.Sprint(i), `{}`))
	}
	require.NoError(t, s.gen.db.Delete(layout.BlockKey(2), pebble.NoSync))
	_, err := openSaved(streamOf(t, s))
	require.ErrorIs(t, err, oncelog.ErrCorrupt)
}
