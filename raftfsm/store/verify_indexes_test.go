package store

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/raftfsm/store/internal/dedup"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
)

// countedGets counts the lookups in a database.
type countedGets struct {
	pebble.Reader
	gets int
}

func (c *countedGets) Get(key []byte) ([]byte, io.Closer, error) {
	c.gets++
	return c.Reader.Get(key)
}

// storeToVerify returns a store with lone events of the topic a, whose event_ids are their positions.
func storeToVerify(t *testing.T, fs vfs.FS, events int) *Store {
	t.Helper()
	s := openStore(t, fs)
	for i := range events {
		publish(t, s, event("a", fmt.Sprint(i+1), `{}`))
	}
	return s
}

// keyToVerify returns the dedup key of an event in a storeToVerify.
func keyToVerify(id int) []byte {
	key := make([]byte, dedup.KeyLen)
	dedup.NewKey(0, fmt.Append(nil, id)).Put(key)
	return key
}

// spoilKey gives the dedup key of an event in a storeToVerify the hash of another payload.
func spoilKey(t *testing.T, s *Store, id int) {
	t.Helper()
	value := make([]byte, dedup.ValueLen)
	dedup.Value{ID: uint64(id), Payload: 1}.Put(value)
	require.NoError(t, s.gen.db.Set(keyToVerify(id), value, pebble.NoSync))
}

// streamToVerify returns the stream of a checkpoint.
func streamToVerify(t *testing.T, s *Store) *bytes.Reader {
	t.Helper()
	c, err := s.Checkpoint()
	require.NoError(t, err)
	stream, err := io.ReadAll(c.Reader())
	require.NoError(t, err)
	require.NoError(t, c.Close())
	return bytes.NewReader(stream)
}

// requireRejectedEverywhere closes s. Its snapshot, its backup and its directory must fail to verify.
func requireRejectedEverywhere(t *testing.T, s *Store, fs vfs.FS, reason string) {
	t.Helper()
	stream := streamToVerify(t, s)
	_, snapshotErr := s.Receive(t.Context(), stream)
	_, backupErr := OpenArchive(t.Context(), stream, 0, stream.Size(), Options{})
	require.NoError(t, s.Close())
	_, _, directoryErr := Verify(t.Context(), testDir, Options{FS: fs})
	for _, err := range []error{snapshotErr, backupErr, directoryErr} {
		require.ErrorIs(t, err, oncelog.ErrCorrupt)
		require.ErrorContains(t, err, reason)
	}
}

func TestVerifyOnlyLooksUpToNameADifference(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	s := storeToVerify(t, vfs.NewMem(), 5000)
	db := &countedGets{Reader: s.gen.db}
	_, err := verifyDatabase(db, true)
	require.NoError(t, err)
	require.Less(t, db.gets, 10)

	spoilKey(t, s, 4321)
	_, err = verifyDatabase(db, true)
	require.ErrorContains(t, err, "event 4321: the dedup index")
	require.Less(t, db.gets, 30)
}

func TestVerifyFindsAWrongKeyInEveryKindOfCopy(t *testing.T) {
	t.Parallel()
	fs := vfs.NewMem()
	s := storeToVerify(t, fs, 3)
	spoilKey(t, s, 2)
	requireRejectedEverywhere(t, s, fs, "event 2: the dedup index")
}

func TestVerifyChecksTheKeysOfRemovedEventsThatAreStillReadable(t *testing.T) {
	t.Parallel()
	// These are too few for retention to delete or shrink a block.
	const removed = anchorInterval / 2
	for _, width := range []uint64{1, 5, lingeringIDs} {
		s := storeToVerify(t, vfs.NewMem(), 10*removed)
		trim(t, s, "a", Keep{From: removed + 1})
		verify := func() error {
			sum, err := loadSummary(s.gen.db)
			require.NoError(t, err)
			a := newAudit(s.gen.db, &sum, true)
			a.indexes.lingering.width = width
			return a.run(t.Context())
		}
		require.NoError(t, verify())
		for _, id := range []int{removed, 6, 1} {
			spoilKey(t, s, id)
			require.ErrorContains(t, verify(), fmt.Sprintf("event %d: the dedup index", id))
		}
	}
}

func TestVerifyNamesAnEventInTheMiddleOfABlock(t *testing.T) {
	t.Parallel()
	s := openStore(t, vfs.NewMem())
	var events []*oncelog.Event
	for i := range auditRanges + 1 {
		events = append(events, event("a", fmt.Sprint(i+1), `{}`))
	}
	publish(t, s, events...)
	for _, id := range []int{len(events), 5001, 1} {
		spoilKey(t, s, id)
		_, err := verifyDatabase(s.gen.db, false)
		require.ErrorContains(t, err, fmt.Sprintf("event %d: the dedup index", id))
	}
}

func TestVerifyReportsEachStepAndCanEndThere(t *testing.T) {
	t.Parallel()
	fs := vfs.NewMem()
	s := storeToVerify(t, fs, 2000)
	stream := streamToVerify(t, s)
	require.NoError(t, s.Close())
	receiver := openStore(t, vfs.NewMem())
	for _, last := range []string{"verifying the events", "verifying the indexes", "verifying the tables"} {
		untilLast := func() context.Context {
			ctx, cancel := context.WithCancel(t.Context())
			t.Cleanup(cancel)
			return OnProgress(ctx, func(step string, _, _ uint64) {
				require.NoError(t, ctx.Err(), "it has continued")
				if step == last {
					cancel()
				}
			})
		}
		_, _, directoryErr := Verify(untilLast(), testDir, Options{FS: fs})
		_, backupErr := OpenArchive(untilLast(), stream, 0, stream.Size(), Options{})
		_, snapshotErr := receiver.Receive(untilLast(), io.NewSectionReader(stream, 0, stream.Size()))
		for _, err := range []error{directoryErr, backupErr, snapshotErr} {
			require.ErrorIs(t, err, context.Canceled, last)
			require.NotErrorIs(t, err, oncelog.ErrCorrupt, last)
		}
	}
}

// forgetfulPolicy writes filters that lack one key.
type forgetfulPolicy struct{ pebble.FilterPolicy }

func (p forgetfulPolicy) NewWriter(kind pebble.FilterType) pebble.FilterWriter {
	return forgetfulWriter{p.FilterPolicy.NewWriter(kind)}
}

type forgetfulWriter struct{ pebble.FilterWriter }

func (w forgetfulWriter) AddKey(key []byte) {
	if !bytes.Equal(key, keyToVerify(77)) {
		w.FilterWriter.AddKey(key)
	}
}

// Pebble itself writes these tables, so their checksums are right, and a scan returns every key.
func TestVerifyFindsATableThatHidesAKey(t *testing.T) {
	t.Parallel()
	const events = 500
	separateWith := func(separator func(last []byte) []byte) func(*pebble.Options) {
		comparer := *pebble.DefaultComparer
		comparer.Separator = func(dst, last, _ []byte) []byte { return append(dst, separator(last)...) }
		return func(o *pebble.Options) { o.Comparer = &comparer }
	}
	for name, c := range map[string]struct {
		spoil  func(*pebble.Options)
		reason string
	}{
		"filter":         {func(o *pebble.Options) { o.Levels[0].FilterPolicy = forgetfulPolicy{bloomFilter()} }, "its filter"},
		"low separator":  {separateWith(func(last []byte) []byte { return last[:len(last)-1] }), "its index"},
		"high separator": {separateWith(func([]byte) []byte { return layout.KeyAfter(kindDedup) }), "its index"},
	} {
		t.Run(name, func(t *testing.T) {
			fs := vfs.NewMem()
			s := storeToVerify(t, fs, events)
			dir := s.gen.dir
			require.NoError(t, s.Close())
			o := &pebble.Options{FS: fs, DisableWAL: true, DisableAutomaticCompactions: true, Logger: pebbleLogger{s}}
			c.spoil(o)
			db, err := pebble.Open(dir, o)
			require.NoError(t, err)
			for id := 1; id <= events; id++ {
				value, closer, err := db.Get(keyToVerify(id))
				require.NoError(t, err)
				require.NoError(t, db.Set(keyToVerify(id), value, pebble.NoSync))
				require.NoError(t, closer.Close())
			}
			require.NoError(t, db.Flush())
			require.NoError(t, db.Close())
			requireRejectedEverywhere(t, openStore(t, fs), fs, c.reason)
		})
	}
}

// BenchmarkVerify verifies the store of a stopped node. Use -benchtime 1x.
func BenchmarkVerify(b *testing.B) {
	for _, size := range []struct{ batch, events int }{
		{benchBatch, 300_000}, {benchBatch, 3_000_000}, {1, 100_000}, {1, 1_000_000},
	} {
		b.Run(fmt.Sprintf("batch=%d/events=%d", size.batch, size.events), func(b *testing.B) {
			dir, g := b.TempDir(), newGenerator()
			s, err := Open(dir, Options{})
			require.NoError(b, err)
			var batch []byte
			for k := 1; k <= size.events; k++ {
				batch = g.append(batch, uint64(k))
				if k%size.batch == 0 {
					benchApply(b, s, batch)
					batch = batch[:0]
				}
			}
			require.NoError(b, s.Close())
			watch := g.stopwatch()
			for b.Loop() {
				_, _, err := Verify(b.Context(), dir, Options{})
				require.NoError(b, err)
				watch.events += size.events
			}
			watch.report(b)
		})
	}
}
