package store

import (
	"bytes"
	"log/slog"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/go-json-experiment/json"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
)

// TestLogLinesAreObjects checks that no JSON log line contains the same name twice, which some
// parsers reject.
func TestLogLinesAreObjects(t *testing.T) {
	t.Parallel()
	var out bytes.Buffer
	logger := slog.New(slog.NewJSONHandler(&out, &slog.HandlerOptions{Level: slog.LevelDebug}))
	fs := vfs.NewMem()
	for range 2 {
		s, err := Open("data", Options{FS: fs, Logger: logger})
		require.NoError(t, err)
		pebbleLogger{s}.Errorf("something %d", 1)
		require.NoError(t, s.Close())
	}
	said := 0
	for line := range bytes.Lines(out.Bytes()) {
		var object map[string]any
		require.NoError(t, json.Unmarshal(line, &object), "%s", line)
		if object["detail"] != nil {
			said++
		}
	}
	require.Positive(t, said)
}

// Retention excises old blocks. Pebble then cancels a flush that has keys on both sides of them, and repeats it.
func TestACanceledFlushIsRepeated(t *testing.T) {
	t.Parallel()
	flushing, excised := make(chan struct{}), make(chan struct{})
	pause := sync.OnceFunc(func() {
		close(flushing)
		<-excised
	})
	s, disk, failures := brokenStore(t, func(op errorfs.Op) bool {
		if tableSync(op) {
			pause()
		}
		return false
	})
	keys := [][]byte{{kindAllowance}, {kindDedup}}
	for _, key := range keys {
		require.NoError(t, s.gen.db.Set(key, nil, pebble.NoSync))
	}
	disk.on.Store(true)
	flushed := make(chan error, 1)
	go func() { flushed <- s.flushAll(s.gen) }()
	<-flushing
	require.NoError(t, s.gen.db.Excise(t.Context(), pebble.KeyRange{Start: layout.BlockKey(0), End: layout.BlockKey(100)}))
	close(excised)

	require.NoError(t, <-flushed)
	require.Empty(t, failures)
	onDisk, err := s.gen.db.NewIter(&pebble.IterOptions{OnlyReadGuaranteedDurable: true})
	require.NoError(t, err)
	for _, key := range keys {
		require.True(t, onDisk.SeekPrefixGE(key))
	}
	require.NoError(t, onDisk.Close())
	require.NoError(t, s.Close())
}
