package datadir

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

func TestAnUpdateDelaysNoReaderAndFailsAfterClose(t *testing.T) {
	t.Parallel()
	d, err := Open(t.TempDir(), "n1")
	require.NoError(t, err)
	require.NoError(t, d.Update(func(s *Identity) {
		s.MemberAt = 7
		require.Zero(t, d.Identity().MemberAt, "it isn't on disk yet")
	}))
	require.NoError(t, d.Close())
	require.ErrorIs(t, d.Update(func(s *Identity) { s.MemberAt = 8 }), oncelog.ErrClosed)
	require.Equal(t, uint64(7), d.Identity().MemberAt)
}
