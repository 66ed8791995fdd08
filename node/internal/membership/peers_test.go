package membership

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

func TestRecoveryFilesAsPeopleWriteThem(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), recoveryFile)
	read := func(text string) (raft.Configuration, error) {
		require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
		return readPeers(path)
	}
	const clean = `[{"id":"a","address":"h:1","name":"n1"},` + "\r\n" + `{"id":"b","address":"h:2","non_voter":true}]`
	got, err := read(clean)
	require.NoError(t, err)
	want, err := raft.ReadConfigJSON(path)
	require.NoError(t, err)
	require.Equal(t, want, got)
	got, err = read("\ufeff" + clean)
	require.NoError(t, err)
	require.Equal(t, want, got)

	for text, says := range map[string]string{
		"":                           "line 1: unexpected end",
		clean + "\n" + clean:         "line 3: invalid character '['",
		`{"id":"a","address":"h:1"}`: "it must be a list such as",
		`[{"id":"a","address":"h:1","nonvoter":true}]`:            `unknown field "nonvoter"`,
		`[{"node_id":"a","address":"h:1"}]`:                       "member 1 has an empty id",
		`[{"id":"a","address":"h:1"},{"id":"b","address":"h:1"}]`: "duplicate address h:1",
	} {
		_, err := read(text)
		require.ErrorContains(t, err, says)
	}
}
