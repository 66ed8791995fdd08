package raftlog

import (
	"maps"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

func TestATermNeverGoesBack(t *testing.T) {
	t.Parallel()
	for _, key := range [][]byte{TermKey, voteKey} {
		l, failed := openTestLog(t, t.TempDir())
		require.NoError(t, l.SetUint64(key, 3))
		require.NoError(t, l.SetUint64(key, 3), "Raft writes its term again when it starts")
		require.NoError(t, *failed)

		require.ErrorContains(t, l.SetUint64(key, 2), "from 3 to 2")
		require.Error(t, *failed, "the node stops")
		term, err := l.GetUint64(key)
		require.NoError(t, err)
		require.EqualValues(t, 3, term)
		require.NoError(t, l.Close())
	}
}

// A recovery crashes after it has stored its term, and is repeated with a file whose term is lower.
func TestRaiseTermKeepsALaterTerm(t *testing.T) {
	t.Parallel()
	l, failed := openTestLog(t, t.TempDir())
	defer func() { require.NoError(t, l.Close()) }()
	require.NoError(t, l.RaiseTerm(9))
	require.NoError(t, l.RaiseTerm(7))
	term, err := l.GetUint64(TermKey)
	require.NoError(t, err)
	require.EqualValues(t, 9, term)
	require.NoError(t, *failed)
}

// A restore and a recovery write Raft's term, and a purge copies Raft's keys by name. SetUint64
// treats every number as a term.
func TestRaftUsesTheKeysThatTheLogKnows(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := raft.DefaultConfig()
		c.LocalID, c.Logger = "only", hclog.NewNullLogger()
		address, transport := raft.NewInmemTransport("only")
		log, snapshots := raft.NewInmemStore(), raft.NewInmemSnapshotStore()
		stable := recordedKeys{log, make(map[string]uint64), make(map[string]bool)}
		alone := raft.Configuration{Servers: []raft.Server{{ID: c.LocalID, Address: address}}}
		require.NoError(t, raft.BootstrapCluster(c, log, stable, snapshots, transport, alone))
		require.Equal(t, map[string]uint64{string(TermKey): 1}, stable.numbers, "UndoBootstrap expects this")

		require.NoError(t, stable.SetUint64(TermKey, 41))
		r, err := raft.NewRaft(c, new(raft.MockFSM), log, stable, snapshots, transport)
		require.NoError(t, err)
		require.True(t, <-r.LeaderCh())
		require.NoError(t, r.Shutdown().Error())
		require.Equal(t, map[string]uint64{string(TermKey): 42, string(voteKey): 42}, stable.numbers)
		require.Equal(t, []string{string(candidateKey)}, slices.Collect(maps.Keys(stable.others)))
	})
}

// recordedKeys is a stable store that records what is written.
type recordedKeys struct {
	raft.StableStore
	numbers map[string]uint64
	others  map[string]bool
}

func (r recordedKeys) Set(key, value []byte) error {
	r.others[string(key)] = true
	return r.StableStore.Set(key, value)
}

func (r recordedKeys) SetUint64(key []byte, value uint64) error {
	r.numbers[string(key)] = value
	return r.StableStore.SetUint64(key, value)
}
