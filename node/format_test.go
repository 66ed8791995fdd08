package node

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/datadir"
	"github.com/oncelog/oncelog/node/raftlog"
)

// firstFormat unpacks a data directory written by the first release.
func firstFormat(t *testing.T) string {
	t.Helper()
	dir, _ := fixture(t, "format-1")
	return dir
}

// This version can read directories in all earlier formats, and finds the same data as the versions
// that wrote them.
func TestEarlierFormatsOpen(t *testing.T) {
	t.Parallel()
	archives, err := filepath.Glob("testdata/format-*.zip")
	require.NoError(t, err)
	require.NotEmpty(t, archives)
	for _, archive := range archives {
		name := strings.TrimSuffix(filepath.Base(archive), ".zip")
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := testNode(t, name)
			var want findings
			c.DataDir, want = fixture(t, name)
			v, err := Verify(t.Context(), c.DataDir, nil)
			require.NoError(t, err)
			require.Greater(t, v.FirstIndex, uint64(1), "the log was truncated")
			require.Greater(t, v.LastIndex, v.Store.Applied.Index, "the log has more than the store")

			n := start(t, c)
			require.Equal(t, want, findingsOf(t, n))
			require.Equal(t, fixtureKinds[name], latestKindOf(n), "the fixture has another format than its name says")
			known := fixtureEvents(0)[0]
			receipt, err := n.Publish(t.Context(), known)
			require.NoError(t, err)
			require.Equal(t, oncelog.Receipt{Key: known.Key(), Status: oncelog.Duplicate, ID: 1}, receipt)
			receipt, err = n.Publish(t.Context(), someEvent("new"))
			require.NoError(t, err)
			require.Equal(t, want.Counters.Unique+1, receipt.ID)
		})
	}
}

// A directory written by a later version is rejected and left unchanged.
func TestALaterFormatIsRefusedByName(t *testing.T) {
	t.Parallel()
	c := testNode(t, "format-1")
	c.DataDir = firstFormat(t)
	path := filepath.Join(c.DataDir, datadir.IdentityFile)
	data, err := os.ReadFile(path)
	require.NoError(t, err)
	var own map[string]any
	require.NoError(t, json.Unmarshal(data, &own))
	own["version"] = 3
	data, err = json.Marshal(own)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(path, data, 0o600))
	_, err = New(c)
	require.ErrorIs(t, err, ErrForeignDirectory)
	require.ErrorContains(t, err, "has version 3; this program knows versions 1 and 2")
}

func TestADamagedEntryIsAnErrorOfTheStart(t *testing.T) {
	t.Parallel()
	c := testNode(t, "format-1")
	c.DataDir = firstFormat(t)
	path := filepath.Join(c.DataDir, raftlog.File)
	v, err := Verify(t.Context(), c.DataDir, nil)
	require.NoError(t, err)
	s, err := raftboltdb.NewBoltStore(path)
	require.NoError(t, err)
	require.NoError(t, s.StoreLog(&raft.Log{Index: v.LastIndex << 8, Term: 3, Type: raft.LogCommand, Data: []byte("x")})) // without a checksum
	require.NoError(t, s.Close())
	_, err = New(c)
	require.ErrorIs(t, err, oncelog.ErrCorrupt)
	require.ErrorContains(t, err, fmt.Sprintf("entry %d", v.LastIndex))
	require.ErrorContains(t, err, path)
}
