package backup

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/node/datadir"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/store"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// newStore returns the store, in directory dir, of a node that has applied some events. Retention
// has removed the oldest ones.
func newStore(t *testing.T, dir string) (*store.Store, *raftfsm.FSM) {
	t.Helper()
	s, err := store.Open(dir, store.Options{})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Close()) })
	fsm, err := raftfsm.New(s, func(err error) { t.Error(err) })
	require.NoError(t, err)
	session := raftfsm.SessionID{Node: uuid.New(), Run: 1}
	members := raft.Configuration{Servers: []raft.Server{{ID: raft.ServerID(session.Node.String()), Address: "x"}}}
	fsm.ApplyBatch([]*raft.Log{
		{Index: 1, Term: 2, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(members)},
		{Index: 2, Term: 2, Data: raftfsm.EncodeOpen(uuid.New())},
		{Index: 3, Term: 3, Data: publish(session, 1, 0, 100)},
		{Index: 4, Term: 3, Data: publish(session, 2, 50, 300)},
	})
	trims, err := s.PlanTrims(t.Context(), 2, func(string) store.Keep { return store.Keep{From: 101} })
	require.NoError(t, err)
	require.Len(t, trims, 2)
	fsm.Apply(&raft.Log{Index: 5, Term: 3, Data: raftfsm.EncodeOperations(raftfsm.Batch{
		Session: session, Number: 3, OldestOpen: 1, Operations: []raftfsm.Operation{
			raftfsm.NewRetention(oncelog.RetentionRule{Topic: "order", MaxEvents: 100}), raftfsm.NewTrim(trims[0]), raftfsm.NewTrim(trims[1]),
		},
	})})
	return s, fsm
}

// publish returns a command with the events starting at from and ending before to.
func publish(session raftfsm.SessionID, number uint64, from, to int) []byte {
	var records []byte
	for i := from; i < to; i++ {
		records = store.AppendRecord(records, &oncelog.Event{
			Topic: []string{"order", "login"}[i%2], EventID: fmt.Sprint(i), Source: "test",
			Timestamp: time.Unix(int64(i), 0), Payload: fmt.Appendf(nil, `{"n":%d}`, i),
		})
	}
	command := raftfsm.EncodePublish(raftfsm.Batch{Session: session, Number: number, OldestOpen: 1, Events: to - from}, records)
	raftfsm.Stamp(command, 7)
	return command
}

var origin = Info{Node: "n1", NodeID: uuid.New(), Program: "v1.2.3", MadeAt: time.Date(2026, 12, 17, 18, 0, 0, 0, time.UTC)}

// newBackup returns a backup and the content of its header.
func newBackup(t *testing.T) ([]byte, Info) {
	t.Helper()
	s, _ := newStore(t, t.TempDir())
	b, err := New(s, origin)
	require.NoError(t, err)
	content, err := io.ReadAll(b)
	require.NoError(t, err)
	require.NoError(t, b.Close())
	require.Len(t, content, int(b.Size))
	return content, b.Info
}

// open writes a file with the content and opens it.
func open(t *testing.T, content []byte) (*File, error) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "backup")
	require.NoError(t, os.WriteFile(path, content, 0o600))
	return Open(t.Context(), path)
}

func TestABackupSaysWhatTheNodeReported(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s, fsm := newStore(t, dir)
	b, err := New(s, origin)
	require.NoError(t, err)
	state, digest := fsm.State()
	require.Equal(t, Info{
		ClusterID: fsm.Cluster(), MadeAt: origin.MadeAt, Program: "v1.2.3", Node: "n1", NodeID: origin.NodeID,
		LogIndex: 5, LogTerm: 3, Digest: digest.String(),
		Received: 350, Events: 300, Retained: 200, Duplicates: 50, Conflicts: state.Conflicts, Topics: 2,
		Retention: []oncelog.RetentionRule{{Topic: "order", MaxEvents: 100}},
	}, b.Info)
	require.NoError(t, b.Close())
	left, err := filepath.Glob(filepath.Join(dir, "checkpoint-*"))
	require.NoError(t, err)
	require.Empty(t, left)
}

func TestANodeWithoutAClusterHasNoBackup(t *testing.T) {
	t.Parallel()
	s, err := store.Open(t.TempDir(), store.Options{})
	require.NoError(t, err)
	defer func() { require.NoError(t, s.Close()) }()
	_, err = New(s, origin)
	require.ErrorIs(t, err, oncelog.ErrUnavailable)
}

func TestRestoredDirectory(t *testing.T) {
	t.Parallel()
	content, info := newBackup(t)
	f, err := open(t, content)
	require.NoError(t, err)
	defer func() { require.NoError(t, f.Close()) }()
	require.Equal(t, info, f.Info)

	dir := filepath.Join(t.TempDir(), "n1")
	cluster, err := f.Restore(dir, "n1")
	require.NoError(t, err)
	require.NotEqual(t, info.ClusterID, cluster)
	v, err := raftfsm.Verify(t.Context(), filepath.Join(dir, "store"), store.Options{})
	require.NoError(t, err)
	require.Equal(t, cluster, v.Cluster)
	require.Len(t, v.Servers, 1)
	require.Equal(t, info.Events, v.Unique)
	require.Equal(t, info.Retained, v.Retained)
	require.Equal(t, store.RaftPosition{Index: info.LogIndex + 1, Term: info.LogTerm}, v.Applied)

	// An existing directory remains unchanged.
	before, err := os.ReadFile(filepath.Join(dir, datadir.IdentityFile))
	require.NoError(t, err)
	_, err = f.Restore(dir, "n1")
	require.ErrorIs(t, err, datadir.ErrNotEmpty)
	after, err := os.ReadFile(filepath.Join(dir, datadir.IdentityFile))
	require.NoError(t, err)
	require.Equal(t, before, after)
}

// A backup is rejected if it is truncated anywhere, if it has additional data at the end, or if any
// bit has changed.
func TestDamagedBackupIsRefused(t *testing.T) {
	testenv.SkipShort(t)
	t.Parallel()
	content, info := newBackup(t)
	header, err := info.encode()
	require.NoError(t, err)
	ends := []int{0, 1, len(magic), fixedBytes, len(header) - 1, len(header), len(header) + 1, len(header) + 30, len(content) / 2, len(content) - 1}
	for _, end := range ends {
		_, err := open(t, content[:end])
		require.ErrorIs(t, err, oncelog.ErrCorrupt, "the first %d of %d bytes", end, len(content))
	}
	_, err = open(t, append(bytes.Clone(content), 0))
	require.ErrorIs(t, err, oncelog.ErrCorrupt)

	const seed = 3
	random := rand.New(rand.NewPCG(seed, seed))
	for i := range 2 * len(header) {
		at := i
		if i >= len(header) {
			at = random.IntN(len(content))
		}
		damaged := bytes.Clone(content)
		damaged[at] ^= 1 << random.IntN(8)
		_, err := open(t, damaged)
		require.Error(t, err, "byte %d of %d", at, len(content))
	}
}

func TestARejectionNamesThePlace(t *testing.T) {
	t.Parallel()
	content, _ := newBackup(t)
	table := bytes.Index(content, []byte(".sst"))
	damaged := bytes.Clone(content)
	damaged[table+100] ^= 1
	_, err := open(t, damaged)
	require.ErrorIs(t, err, oncelog.ErrCorrupt)
	require.Regexp(t, `^backup /.*/backup: before byte \d+: file \d+ of the snapshot, "\d+\.sst": corrupt data: checksum$`, err.Error())

	_, err = open(t, content[:table+100])
	require.ErrorContains(t, err, fmt.Sprintf("before byte %d: ", table+100))
	require.ErrorContains(t, err, "cut off")

	newer := bytes.Clone(content)
	newer[len(magic)]++
	_, err = open(t, newer)
	require.ErrorIs(t, err, ErrVersion)
	require.ErrorContains(t, err, "2; this program knows 1")

	_, err = open(t, []byte("some other file"))
	require.ErrorContains(t, err, "no backup")
}

// A header with correct checksums is rejected if it doesn't match the content.
func TestTheDigestIsProved(t *testing.T) {
	t.Parallel()
	content, info := newBackup(t)
	header, err := info.encode()
	require.NoError(t, err)
	other := info
	other.Digest = "sha256:00"
	forged, err := other.encode()
	require.NoError(t, err)
	_, err = open(t, append(forged, content[len(header):]...))
	require.ErrorIs(t, err, oncelog.ErrCorrupt)
	require.ErrorContains(t, err, "sha256:00")
}

func TestSaveLeavesAWholeFileOrNone(t *testing.T) {
	t.Parallel()
	content, info := newBackup(t)
	dir := t.TempDir()
	path := filepath.Join(dir, "backup")
	requireFiles := func(want ...string) {
		t.Helper()
		entries, err := os.ReadDir(dir)
		require.NoError(t, err)
		names := []string{}
		for _, e := range entries {
			names = append(names, e.Name())
		}
		require.ElementsMatch(t, want, names)
	}

	cut := io.MultiReader(bytes.NewReader(content[:len(content)/2]), brokenReader{})
	_, _, err := Save(t.Context(), path, cut)
	require.ErrorIs(t, err, errBroken)
	requireFiles()
	_, _, err = Save(t.Context(), path, bytes.NewReader(content[:len(content)/2]))
	require.ErrorIs(t, err, oncelog.ErrCorrupt)
	requireFiles()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, _, err = Save(ctx, path, bytes.NewReader(content))
	require.ErrorIs(t, err, context.Canceled)
	requireFiles()

	saved, size, err := Save(t.Context(), path, bytes.NewReader(content))
	require.NoError(t, err)
	require.Equal(t, info, saved)
	require.Equal(t, int64(len(content)), size)
	requireFiles("backup")
	_, _, err = Save(t.Context(), path, bytes.NewReader(nil))
	require.ErrorIs(t, err, fs.ErrExist)
	require.ErrorIs(t, rename(path, path), fs.ErrExist, "also if the file appears while another is saved")
	kept, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, content, kept)
}

// A save that was killed leaves a partial file. The next save to the same name removes it, but
// doesn't touch other files or the partial file of a save in progress.
func TestSaveRemovesWhatAKilledOneHasLeft(t *testing.T) {
	t.Parallel()
	content, _ := newBackup(t)
	dir := t.TempDir()
	path := filepath.Join(dir, "backup")
	for _, name := range []string{"backup.partial123", "backup.partial.old", "other.partial123"} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), content[:100], 0o600))
	}
	under, err := createPartial(path)
	require.NoError(t, err)
	defer func() { require.NoError(t, under.Close()) }()
	_, _, err = Save(t.Context(), path, bytes.NewReader(content))
	require.NoError(t, err)
	left, err := filepath.Glob(filepath.Join(dir, "*"))
	require.NoError(t, err)
	require.ElementsMatch(t, []string{path, under.Name(), path + ".partial.old", filepath.Join(dir, "other.partial123")}, left)
}

// A timer starts a second save to the same name while the first one is being verified.
func TestSaveLeavesTheFileThatAnotherOneProves(t *testing.T) {
	t.Parallel()
	content, _ := newBackup(t)
	path := filepath.Join(t.TempDir(), "backup")
	second := sync.OnceFunc(func() {
		_, _, err := Save(t.Context(), path, brokenReader{})
		require.ErrorIs(t, err, errBroken)
	})
	_, _, err := Save(provingContext{t.Context(), second}, path, bytes.NewReader(content))
	require.NoError(t, err)
	require.FileExists(t, path)
}

// provingContext calls a function whenever someone checks whether the context has ended, as the
// verification of a backup does before each read.
type provingContext struct {
	context.Context
	read func()
}

func (c provingContext) Err() error {
	c.read()
	return c.Context.Err()
}

var errBroken = fmt.Errorf("the connection broke")

type brokenReader struct{}

func (brokenReader) Read([]byte) (int, error) { return 0, errBroken }

func FuzzReadHeader(f *testing.F) {
	header, err := Info{Node: "n1", Digest: "sha256:00"}.encode()
	require.NoError(f, err)
	f.Add(header)
	f.Add(header[:fixedBytes])
	f.Add([]byte(magic + "\x01\xff\xff\xff\xff"))
	f.Fuzz(func(t *testing.T, data []byte) {
		info, length, err := readHeader(bytes.NewReader(data))
		if err != nil {
			return
		}
		require.LessOrEqual(t, length, int64(len(data)))
		again, err := info.encode()
		require.NoError(t, err)
		same, _, err := readHeader(bytes.NewReader(again))
		require.NoError(t, err)
		require.Equal(t, info, same)
	})
}
