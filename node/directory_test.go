package node

import (
	"context"
	"errors"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// If a running node's directory is removed, the node could still write and sync its open files, but
// wouldn't find them at the next start. So it must stop.
func TestANodeWhoseDirectoryIsGoneStops(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name string
		lose func(dir string) error
	}{
		{"removed", removeUsedDirectory},
		{"moved", func(dir string) error { return os.Rename(dir, dir+".old") }},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			c := testNode(t, "alone")
			n, err := New(c)
			require.NoError(t, err)
			awaitRecorded(t, n)
			require.NoError(t, test.lose(c.DataDir))
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			err = n.Run(ctx)
			require.ErrorIs(t, err, ErrForeignDirectory)
			require.ErrorContains(t, err, "while the node ran")
		})
	}
}

func TestAMissingFileDoesNotHideThatTheDirectoryIsGone(t *testing.T) {
	t.Parallel()
	c := testNode(t, "alone")
	n, err := New(c)
	require.NoError(t, err)
	awaitRecorded(t, n)
	require.NoError(t, removeUsedDirectory(c.DataDir))
	n.renewSession() // it can't write the identity file
	require.ErrorIs(t, n.Close(), ErrForeignDirectory)
}

// removeUsedDirectory starts again if the node creates a file, such as its journal, during the removal.
func removeUsedDirectory(dir string) error {
	for {
		if err := os.RemoveAll(dir); !errors.Is(err, syscall.ENOTEMPTY) {
			return err
		}
	}
}
