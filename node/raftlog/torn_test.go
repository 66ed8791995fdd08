package raftlog

import (
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// If a file changes while it is copied, the copy has some pages from before a commit and others
// from after it.
func TestACopyOfALogInUseIsNoticed(t *testing.T) {
	testenv.SkipShort(t)
	t.Parallel()
	dir, node := t.TempDir(), uuid.New()
	l, err := Open(dir, Options{Fail: func(err error) { t.Error(err) }})
	require.NoError(t, err)
	defer func() { require.NoError(t, l.Close()) }()
	require.NoError(t, l.Claim(node, uuid.Nil))
	var moments [][]byte
	const pageBytes, perMoment = 4 << 10, 100
	for last := uint64(0); len(moments) < 8; last += perMoment {
		var logs []*raft.Log
		for i := range uint64(perMoment) {
			logs = append(logs, &raft.Log{Index: last + i + 1, Term: 1, Type: raft.LogNoop, Data: make([]byte, 300)})
		}
		require.NoError(t, l.StoreLogs(logs))
		if last > 0 {
			require.NoError(t, l.DeleteRange(last-perMoment+1, last))
		}
		text, err := os.ReadFile(filepath.Join(dir, File))
		require.NoError(t, err)
		moments = append(moments, text)
	}
	noticed := 0
	for seed := range uint64(30) {
		random := rand.New(rand.NewPCG(seed, 0)) //nolint:gosec // It is to be repeatable.
		at := random.IntN(len(moments))
		torn := make([]byte, 0, len(moments[len(moments)-1]))
		for from := 0; from < len(moments[at]); from += pageBytes {
			if at+1 < len(moments) && random.IntN(10) == 0 {
				at++
			}
			torn = append(torn, moments[at][from:from+pageBytes]...)
		}
		copied := t.TempDir()
		require.NoError(t, os.WriteFile(filepath.Join(copied, File), torn, 0o600))
		if _, _, err := Verify(t.Context(), copied, node, uuid.New(), store.RaftPosition{}); err != nil {
			require.ErrorIs(t, err, oncelog.ErrCorrupt, "seed %d", seed)
			noticed++
		}
	}
	require.Greater(t, noticed, 15)
}
