package rig

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/poll"
)

// SecretTopic is the topic of the events that are erased. Each payload contains SecretMark, which
// has no repetitions for the store to compress.
const (
	SecretTopic = "secret"
	SecretMark  = "Zq8#vK2!xW9$mR4"
)

// RoundEnded is in a node's output after each daily purge of what retention has removed.
const RoundEnded = "purged the events that retention has removed"

// AwaitPurged waits until all nodes have purged the erased events.
func AwaitPurged(tb testing.TB, c *cluster.Cluster) {
	tb.Helper()
	require.NoError(tb, c.Await(tb.Context(), "no node to be pending", func(ctx context.Context) error {
		pending, err := PendingPurges(ctx, c)
		if len(pending) > 0 {
			return fmt.Errorf("%v are pending", pending)
		}
		return err
	}))
}

// PendingPurges returns the nodes that have yet to purge erased events.
func PendingPurges(ctx context.Context, c *cluster.Cluster) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, poll.AskTimeout)
	defer cancel()
	e, err := c.Alive()[0].Client().Erasures(ctx)
	return e.Pending, err
}

// FilesWith is Grep for a test's own goroutine.
func FilesWith(tb testing.TB, dir, text string) []string {
	tb.Helper()
	found, err := Grep(dir, text)
	require.NoError(tb, err)
	return found
}

// Grep returns the files below a directory that contain a text, like grep -rl.
func Grep(dir, text string) (found []string, err error) {
	err = WalkFiles(dir, func(path string, _ fs.DirEntry) error {
		data, err := os.ReadFile(path)
		if bytes.Contains(data, []byte(text)) {
			found = append(found, strings.TrimPrefix(path, dir+"/"))
		}
		return err
	})
	return found, err
}

// WalkFiles calls visit with each file below a directory. It skips files that are deleted in the
// meantime.
func WalkFiles(dir string, visit func(path string, d fs.DirEntry) error) error {
	return filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.Type().IsRegular() {
			err = visit(path, d)
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	})
}
