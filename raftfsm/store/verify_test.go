package store

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/store/internal/dedup"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
)

// verifyDatabase checks the content of a database that doesn't change in the meantime.
func verifyDatabase(db pebble.Reader, all bool) (summary, error) {
	return verifyContent(context.Background(), db, all)
}

// verifyCheckpoint checks the content of a store, even while retention or a purge is running.
func verifyCheckpoint(t *testing.T, s *Store, all bool) error {
	t.Helper()
	// Checkpoint may skip its flush if no entry was applied, but some tests write directly to Pebble.
	require.NoError(t, s.gen.db.Flush())
	c, err := s.Checkpoint()
	if err != nil {
		return err
	}
	defer func() { require.NoError(t, c.Close()) }()
	_, err = verifyDatabase(c.db, all)
	return err
}

func requireVerified(t *testing.T, s *Store) {
	t.Helper()
	require.NoError(t, verifyCheckpoint(t, s, true))
}

func TestACheckpointIsCompleteWhileRetentionDeletesBlocks(t *testing.T) {
	t.Parallel()
	const rounds = 10
	s := storeToVerify(t, vfs.NewMem(), (rounds+1)*anchorInterval)
	for first := uint64(anchorInterval); first <= rounds*anchorInterval; first += anchorInterval {
		before, err := s.Checkpoint()
		require.NoError(t, err)
		trim(t, s, "a", Keep{From: first})
		requireVerified(t, s) // races with the deletion

		require.Eventually(t, func() bool {
			sum, err := loadSummary(s.gen.db)
			return err == nil && sum.floor == first
		}, time.Minute, time.Millisecond, "the blocks before event %d weren't deleted", first)
		sum, err := verifyDatabase(before.db, true)
		require.NoError(t, err)
		require.Less(t, sum.floor, first)
		require.NoError(t, before.Close())
	}
}

// TestVerifyFindsWhatChecksumsDoNot changes a database through Pebble, so all checksums are right
// but the content is wrong.
func TestVerifyFindsWhatChecksumsDoNot(t *testing.T) {
	t.Parallel()
	one, two := event("a", "1", `{"n":1}`), event("b", "2", `{"n":2}`)
	other := layout.Record(AppendRecord(nil, event("a", "1", `{"n":9}`)))
	forged := make([]byte, layout.BlockLen([]layout.Record{other}))
	layout.PutBlock(forged, 1, []layout.Record{other})
	firstKey := make([]byte, dedup.KeyLen)
	dedup.NewKey(0, []byte("1")).Put(firstKey)
	wrongID := make([]byte, dedup.ValueLen)
	dedup.Value{ID: 3}.Put(wrongID)

	for name, tamper := range map[string]func(*pebble.DB) error{
		"another payload": func(db *pebble.DB) error { return db.Set(layout.BlockKey(1), forged, pebble.NoSync) },
		"a missing block": func(db *pebble.DB) error { return db.Delete(layout.BlockKey(1), pebble.NoSync) },
		"an extra block":  func(db *pebble.DB) error { return db.Set(layout.BlockKey(3), forged, pebble.NoSync) },
		"a missing key":   func(db *pebble.DB) error { return db.Delete(firstKey, pebble.NoSync) },
		"a key of no event": func(db *pebble.DB) error {
			return db.Set(firstKey, wrongID, pebble.NoSync)
		},
		"a missing index entry": func(db *pebble.DB) error { return db.Delete(layout.TopicKey(1, 2), pebble.NoSync) },
		"a missing span of time": func(db *pebble.DB) error {
			at := layout.Record(AppendRecord(nil, one)).Instant()
			return db.Delete(layout.TimeKey(0, at, 1), pebble.NoSync)
		},
		"an anchor of no block": func(db *pebble.DB) error { return db.Set(layout.AnchorKey(1), make([]byte, 32), pebble.NoSync) },
		"a missing topic":       func(db *pebble.DB) error { return db.Delete(topicMetaKey(0), pebble.NoSync) },
		"a renamed topic": func(db *pebble.DB) error {
			renamed := layout.Topic{Name: "c", Count: 1, Last: 1}
			return db.Set(topicMetaKey(0), renamed.Encode(), pebble.NoSync)
		},
		"topics exchanged": func(db *pebble.DB) error {
			first, second := layout.Topic{Name: "b", Count: 1, Last: 1}, layout.Topic{Name: "a", Count: 1, Last: 2}
			if err := db.Set(topicMetaKey(0), first.Encode(), pebble.NoSync); err != nil {
				return err
			}
			second.Count, first.Count = 2, 0
			return db.Set(topicMetaKey(1), second.Encode(), pebble.NoSync)
		},
		"a missing applied state": func(db *pebble.DB) error { return db.Delete(appliedStateKey(), pebble.NoSync) },
		"an older applied state": func(db *pebble.DB) error {
			a := appliedState{position: RaftPosition{Index: 1, Term: 1}, Counters: Counters{Received: 1, Unique: 1}}
			return db.Set(appliedStateKey(), a.encode(), pebble.NoSync)
		},
		"an unknown key": func(db *pebble.DB) error { return db.Set([]byte("z"), nil, pebble.NoSync) },
	} {
		s := openStore(t, vfs.NewMem())
		publish(t, s, one)
		publish(t, s, two)
		_, err := verifyDatabase(s.gen.db, false)
		require.NoError(t, err)
		require.NoError(t, tamper(s.gen.db.DB))
		_, err = verifyDatabase(s.gen.db, false)
		require.ErrorIs(t, err, oncelog.ErrCorrupt, name)

		require.NoError(t, s.gen.db.Flush())
		dir := s.transientDir(checkpointPrefix, 0)
		require.NoError(t, s.gen.db.Checkpoint(dir))
		c := &Checkpoint{fs: s.fs, dir: dir, copies: &s.copies}
		require.NoError(t, c.listFiles())
		stream := new(bytes.Buffer)
		_, err = stream.ReadFrom(c.Reader())
		require.NoError(t, err)
		_, err = s.Receive(t.Context(), stream)
		require.ErrorIs(t, err, oncelog.ErrCorrupt, name)
		require.ErrorContains(t, err, "check the sender", "this node's disk isn't to blame")
		require.NoError(t, c.Close())
		if err := s.Close(); err != nil {
			require.ErrorIs(t, err, oncelog.ErrCorrupt, "the flush finds that the applied state is missing")
		}
	}
}

// readOnlyDisk rejects writes, like a disk that is mounted read-only.
type readOnlyDisk struct{ vfs.FS }

func (readOnlyDisk) Create(string, vfs.DiskWriteCategory) (vfs.File, error) {
	return nil, syscall.EROFS
}
func (readOnlyDisk) Lock(string) (io.Closer, error)     { return nil, syscall.EROFS }
func (readOnlyDisk) Remove(string) error                { return syscall.EROFS }
func (readOnlyDisk) MkdirAll(string, os.FileMode) error { return syscall.EROFS }
func (readOnlyDisk) Rename(_, _ string) error           { return syscall.EROFS }

func TestVerifyAReadOnlyDisk(t *testing.T) {
	t.Parallel()
	disk := vfs.NewMem()
	s := openStore(t, disk)
	publish(t, s, event("a", "1", `{"n":1}`))
	want := s.State()
	require.NoError(t, s.Close())
	got, _, err := Verify(t.Context(), s.dir, Options{FS: readOnlyDisk{disk}})
	require.NoError(t, err)
	require.Equal(t, want, got)
}

// TestVerifyOfflineHoldsEveryIndexAgainstEveryRecord covers errors that counting can't find: all
// index entries exist and are well formed, but some have the wrong value.
func TestVerifyOfflineHoldsEveryIndexAgainstEveryRecord(t *testing.T) {
	t.Parallel()
	key := func(topic uint32, id string) []byte {
		k := make([]byte, dedup.KeyLen)
		dedup.NewKey(topic, []byte(id)).Put(k)
		return k
	}
	value := func(v dedup.Value) []byte {
		b := make([]byte, dedup.ValueLen)
		v.Put(b)
		return b
	}
	hashOf := func(payload string) uint64 {
		return layout.Record(AppendRecord(nil, event("a", "1", payload))).PayloadHash()
	}
	entry := func(events ...*oncelog.Event) []byte {
		var e layout.TopicEntry
		for _, event := range events {
			e.Add(AppendRecord(nil, event))
		}
		b := make([]byte, layout.TopicValueLen)
		e.Put(b)
		return b
	}
	one, two, three := event("a", "1", `{"n":1}`), event("a", "2", `{"n":2}`), event("b", "1", `{"n":3}`)
	at := layout.InstantOf(one.Timestamp)
	for want, tamper := range map[string]func(*pebble.Batch) error{
		"": func(*pebble.Batch) error { return nil },
		"event 1: the dedup index says event 2": func(b *pebble.Batch) error {
			if err := b.Set(key(0, "1"), value(dedup.Value{ID: 2, Payload: hashOf(`{"n":1}`)}), nil); err != nil {
				return err
			}
			return b.Set(key(0, "2"), value(dedup.Value{ID: 1, Payload: hashOf(`{"n":2}`)}), nil)
		},
		"event 2: the dedup index": func(b *pebble.Batch) error {
			return b.Set(key(0, "2"), value(dedup.Value{ID: 2, Payload: hashOf(`{"n":1}`)}), nil)
		},
		"event 1: dedup index: corrupt data: it is missing": func(b *pebble.Batch) error {
			if err := b.Delete(key(0, "1"), nil); err != nil {
				return err
			}
			return b.Set(key(0, "x"), value(dedup.Value{ID: 1, Payload: 0}), nil)
		},
		`block 1 has of topic "a" {events:2 `: func(b *pebble.Batch) error {
			if err := b.Set(layout.TopicKey(0, 1), entry(one), nil); err != nil {
				return err
			}
			return b.Set(layout.TopicKey(1, 3), entry(three, three), nil)
		},
		"block 1: index of time: corrupt data: it is missing": func(b *pebble.Batch) error {
			if err := b.Delete(layout.TimeKey(0, at, 1), nil); err != nil {
				return err
			}
			key, value := make([]byte, layout.TimeKeyLen), make([]byte, layout.TimeValueLen)
			layout.TimeEntry{Span: layout.Span{Least: at, Greatest: at}, First: 2}.Put(key, value)
			return b.Set(key, value, nil)
		},
		"block 3: topic index: corrupt data: it is missing": func(b *pebble.Batch) error {
			if err := b.Delete(layout.TopicKey(1, 3), nil); err != nil {
				return err
			}
			return b.Set(layout.TopicKey(1, 1), entry(three), nil)
		},
	} {
		fs := vfs.NewMem()
		s := openStore(t, fs)
		publish(t, s, one, two)
		publish(t, s, three)
		setMeta(t, s, RaftPosition{Index: 3, Term: 1}, "mine", []byte("value"))
		state := s.State()
		b := s.gen.db.NewBatch()
		require.NoError(t, tamper(b))
		require.NoError(t, b.Commit(pebble.NoSync))
		require.NoError(t, s.Close())

		got, meta, err := Verify(t.Context(), testDir, Options{FS: fs})
		if want == "" {
			require.NoError(t, err)
			require.Equal(t, state, got)
			require.Equal(t, map[string][]byte{"mine": []byte("value")}, meta)
			continue
		}
		require.ErrorIs(t, err, oncelog.ErrCorrupt, want)
		require.ErrorContains(t, err, want)
		require.ErrorContains(t, err, testDir)
	}
}

func TestAnchorsSayWhereTheDamageIs(t *testing.T) {
	t.Parallel()
	s := openStore(t, vfs.NewMem())
	for i := range 3 * anchorInterval {
		publish(t, s, event("a", fmt.Sprint(i), `{}`))
	}
	sum, err := verifyDatabase(s.gen.db, false)
	require.NoError(t, err)
	require.Equal(t, uint64(3*anchorInterval), sum.applied.blocks)

	const damaged = anchorInterval + anchorInterval/2 // each event has its own block
	forged := layout.Record(AppendRecord(nil, event("a", fmt.Sprint(damaged-1), `[]`)))
	b := make([]byte, layout.BlockLen([]layout.Record{forged}))
	layout.PutBlock(b, damaged, []layout.Record{forged})
	require.NoError(t, s.gen.db.Set(layout.BlockKey(damaged), b, pebble.NoSync))
	_, err = verifyDatabase(s.gen.db, false)
	require.ErrorIs(t, err, oncelog.ErrCorrupt)
	require.ErrorContains(t, err, fmt.Sprintf("events %d to %d do not have the digest", anchorInterval, 2*anchorInterval-1))

	require.NoError(t, s.gen.db.Delete(layout.AnchorKey(anchorInterval), pebble.NoSync))
	_, err = verifyDatabase(s.gen.db, false)
	require.ErrorContains(t, err, fmt.Sprintf("anchor before event %d: corrupt data: it is missing", anchorInterval))
}

func TestVerifyOfflineLeavesARunningStoreAlone(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s, err := Open(dir, Options{})
	require.NoError(t, err)
	_, _, err = Verify(t.Context(), dir, Options{})
	require.ErrorContains(t, err, "lock")
	require.NoError(t, s.Close())
}

func TestVerifyOfflineMakesNothing(t *testing.T) {
	t.Parallel()
	_, _, err := Verify(t.Context(), t.TempDir()+"/none", Options{})
	require.Error(t, err)
}
