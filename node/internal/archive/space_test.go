package archive

import (
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/node/place"
)

func TestAFullBackupNeedsRoomOnTheDisk(t *testing.T) {
	p, data := watch(place.Directory(t.TempDir())), t.TempDir()
	require.NoError(t, p.keepReserve(t.Context(), &Full{Size: 1}, data, 1))
	require.ErrorContains(t, p.keepReserve(t.Context(), &Full{Size: 1 << 60}, data, 1), "another disk")
	require.ErrorContains(t, p.keepReserve(t.Context(), &Full{Size: 1}, data, 1<<60), "another disk")
	require.NoError(t, p.keepReserve(t.Context(), &Full{Size: 1 << 60}, "/dev", 1), "only the data's disk matters")
}

func TestAFullBackupStopsWhenOthersFillTheDisk(t *testing.T) {
	free := int64(10)
	g := spaceGuard{ReadCloser: io.NopCloser(strings.NewReader("abc")), needed: 10, free: func() (int64, error) { return free, nil }}
	for range 2 {
		_, err := g.Read(make([]byte, 1))
		require.NoError(t, err)
		free--
	}
	free--
	_, err := g.Read(make([]byte, 1))
	require.ErrorContains(t, err, "more room")
}
