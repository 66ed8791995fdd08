package datadir

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

func TestAFlippedBitNeverChangesTheIdentity(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	d, err := Open(dir, "n<1>")
	require.NoError(t, err)
	require.NoError(t, d.Update(func(s *Identity) {
		s.ClusterID, s.MemberAt, s.Regression = uuid.New(), 3, &LogRegression{Term: 2, Index: 90}
	}))
	require.NoError(t, d.Close())
	path := filepath.Join(dir, IdentityFile)
	whole, err := os.ReadFile(path)
	require.NoError(t, err)
	own, err := readIdentity(path)
	require.NoError(t, err)
	require.Equal(t, d.Identity(), own)

	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	require.NoError(t, err)
	defer func() { require.NoError(t, f.Close()) }()
	for bit := range 8 * len(whole) {
		damaged := bytes.Clone(whole)
		damaged[bit/8] ^= 1 << (bit % 8)
		_, err := f.WriteAt(damaged, 0)
		require.NoError(t, err)
		found, err := readIdentity(path)
		if err == nil {
			require.Equal(t, own, found, "%s", damaged)
			continue
		}
		require.ErrorIs(t, err, oncelog.ErrCorrupt, "%s", damaged)
		require.ErrorContains(t, err, path)
	}
}

// The checksum is a format: this file must open in every later version. It has a field that this
// version doesn't know.
func TestTheChecksumCoversUnknownFields(t *testing.T) {
	t.Parallel()
	const text = `{"version": 1, "name": "n1", "later": {"b": 1, "a": 2}, "differs_at": 5, "crc32c": "a59d45e6"}`
	own, err := decodeIdentity([]byte(text))
	require.NoError(t, err)
	require.Equal(t, "n1", own.Name)
	_, err = decodeIdentity(bytes.Replace([]byte(text), []byte(`"a": 2`), []byte(`"a": 3`), 1))
	require.ErrorContains(t, err, "checksum")
}
