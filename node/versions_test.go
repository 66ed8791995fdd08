package node

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm"
)

// laterCommands returns commands of a later version. Each key is the error that its command must
// cause.
func laterCommands() map[string][]byte {
	version := raftfsm.EncodeOpen(uuid.New())
	version[0]++
	kind := raftfsm.EncodeOpen(uuid.New())
	kind[1] = 200
	raftfsm.Stamp(kind, 0)
	group := raftfsm.EncodeOpen(uuid.New())
	group[3] = 1
	raftfsm.Stamp(group, 0)
	return map[string][]byte{
		"version 2; this program knows version 1": version,
		"unknown kind 200":                        kind,
		"group 1; this program knows group 0":     group,
	}
}

// A newer leader has put a command into the log that this node doesn't know. The node must not skip
// it. It stops, now and at each start, and explains what to do.
func TestACommandOfALaterVersionStopsTheNode(t *testing.T) {
	t.Parallel()
	for words, command := range laterCommands() {
		t.Run(words, func(t *testing.T) {
			t.Parallel()
			c := testNode(t, "alone")
			n, err := New(c)
			require.NoError(t, err)
			awaitReady(t, n)
			ended := make(chan error, 1)
			go func() { ended <- n.Run(context.Background()) }()
			_, err = n.group.Propose(command)
			require.ErrorIs(t, err, oncelog.ErrOutcomeUnknown)
			for range 2 {
				err = <-ended
				require.ErrorIs(t, err, raftfsm.ErrBadCommand)
				require.ErrorContains(t, err, words)
				require.ErrorContains(t, err, "run a later program")
				n, err = New(c)
				require.NoError(t, err)
				go func() { ended <- n.Run(context.Background()) }()
			}
			require.ErrorIs(t, <-ended, raftfsm.ErrBadCommand)
		})
	}
}

// An older leader rejects a newer follower's batch before it reaches the log, where it would stop
// every older node.
func TestAForwardedBatchOfALaterVersionIsNotTaken(t *testing.T) {
	t.Parallel()
	n := start(t, testNode(t, "alone"))
	awaitReady(t, n)
	for words, command := range laterCommands() {
		_, err := n.acceptForwarded(t.Context(), command)
		require.ErrorIs(t, err, oncelog.ErrNotApplied)
		require.ErrorContains(t, err, words)
	}
	_, err := n.publish(t.Context(), []oncelog.Event{someEvent("goes on")})
	require.NoError(t, err)
}

// If any part of a data directory has a later version, the error names that part.
func TestADirectoryOfALaterVersionIsRefused(t *testing.T) {
	t.Parallel()
	for part, spoil := range map[string]func(t *testing.T, path string){
		"node.json": func(t *testing.T, path string) { rewrite(t, path, `"version": 1`, `"version": 3`) },
		"store/CURRENT": func(t *testing.T, path string) {
			text := "format 2\ngen-000001\n"
			require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
		},
		"store/gen-000001": func(t *testing.T, path string) {
			marker, err := filepath.Glob(filepath.Join(path, "marker.format-version.*"))
			require.NoError(t, err)
			require.Len(t, marker, 1)
			require.NoError(t, os.Rename(marker[0], filepath.Join(path, "marker.format-version.000099.900")))
		},
	} {
		t.Run(part, func(t *testing.T) {
			t.Parallel()
			c := testNode(t, "format-1")
			c.DataDir = firstFormat(t)
			path := filepath.Join(c.DataDir, filepath.FromSlash(part))
			spoil(t, path)
			before := contents(t, path)
			_, err := New(c)
			require.ErrorContains(t, err, path)
			require.True(t, errors.Is(err, ErrForeignDirectory) || errors.Is(err, oncelog.ErrCorrupt), err)
			_, err = Verify(t.Context(), c.DataDir, nil)
			require.ErrorContains(t, err, path)
			require.Equal(t, before, contents(t, path), "it is left as it is")
		})
	}
}

func rewrite(t *testing.T, path, from, to string) {
	t.Helper()
	data, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Contains(t, string(data), from)
	require.NoError(t, os.WriteFile(path, []byte(strings.Replace(string(data), from, to, 1)), 0o600))
}

// contents maps the path of a file, or of each file in a directory, to its content.
func contents(t *testing.T, path string) map[string]string {
	t.Helper()
	found := make(map[string]string)
	require.NoError(t, filepath.WalkDir(path, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		data, err := os.ReadFile(path)
		found[path] = string(data)
		return err
	}))
	return found
}
