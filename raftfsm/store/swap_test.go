package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

// sender returns the state of a store with some events and metadata, and the stream of its
// checkpoint.
func sender(t *testing.T) (State, []byte) {
	t.Helper()
	s := openStore(t, vfs.NewMem())
	for i := range 30 {
		publish(t, s, event("a", fmt.Sprint(i), `{}`), event("b", fmt.Sprint(i), `{"x":"`+strings.Repeat("y", 500)+`"}`))
	}
	setMeta(t, s, RaftPosition{Index: 31, Term: 4}, "session", []byte("of the sender"))
	return s.State(), streamOf(t, s)
}

func streamOf(t anyT, s *Store) []byte {
	t.Helper()
	c, err := s.Checkpoint()
	require.NoError(t, err)
	r := c.Reader()
	stream, err := io.ReadAll(r)
	require.NoError(t, err)
	require.NoError(t, r.Close())
	require.Len(t, stream, int(c.Size()))
	require.NoError(t, c.Close())
	return stream
}

// onlyLive checks that the directory contains nothing except the live generation.
func onlyLive(t *testing.T, s *Store) {
	t.Helper()
	s.removals.Wait()
	names, err := s.fs.List(s.dir)
	require.NoError(t, err)
	slices.Sort(names)
	require.Equal(t, []string{currentName, lockName, generationName(s.gen.number)}, names)
}

func TestSnapshotRoundTrip(t *testing.T) {
	t.Parallel()
	state, stream := sender(t)
	fs := vfs.NewMem()
	s := openStore(t, fs)
	publish(t, s, event("a", "0", `{}`), event("other", "x", `{}`))

	incoming, err := s.Receive(t.Context(), bytes.NewReader(stream))
	require.NoError(t, err)
	require.Equal(t, state.Applied, incoming.RaftPosition())
	require.Equal(t, uint64(2), s.State().Unique, "the live state is unchanged")
	require.NoError(t, s.Swap(incoming))
	require.Equal(t, state, s.State())
	onlyLive(t, s)

	value, err := s.Meta("session")
	require.NoError(t, err)
	require.Equal(t, "of the sender", string(value))
	p, _, err := s.DurableMeta("")
	require.NoError(t, err)
	require.Equal(t, state.Applied, p)
	require.Len(t, collect(t, s, oncelog.Query{}), int(state.Unique))

	got := publish(t, s, event("a", "29", `{}`), event("other", "x", `{}`))
	require.Equal(t, []Outcome{{ID: 59, Duplicate: true}, {ID: 61}}, got.Outcomes, "the old state is gone")
	state = s.State()
	require.NoError(t, s.Close())
	s = openStore(t, fs)
	require.Equal(t, state, s.State())
	require.Equal(t, uint64(2), s.gen.number)
	require.Equal(t, state, roundTrip(t, s).State(), "a received state can be sent again")
}

// TestSwapForgetsUnflushedKeys starts with a state that is ahead of the snapshot, so no durable
// position includes its keys. Topic 1 is "other" before the swap and "b" afterwards.
func TestSwapForgetsUnflushedKeys(t *testing.T) {
	t.Parallel()
	state, stream := sender(t)
	s := openStore(t, vfs.NewMem())
	apply(t, s, 100, entry{records(event("a", "x", `{}`), event("other", "x", `{}`)), 1, nil})
	incoming, err := s.Receive(t.Context(), bytes.NewReader(stream))
	require.NoError(t, err)
	require.NoError(t, s.Swap(incoming))
	require.Equal(t, state, s.State())
	require.Equal(t, []Outcome{{ID: 61}, {ID: 62}}, publish(t, s, event("a", "x", `{}`), event("b", "x", `{}`)).Outcomes)
}

// roundTrip sends the state of a store to a new store.
func roundTrip(t *testing.T, s *Store) *Store {
	t.Helper()
	to := openStore(t, vfs.NewMem())
	incoming, err := to.Receive(t.Context(), bytes.NewReader(streamOf(t, s)))
	require.NoError(t, err)
	require.NoError(t, to.Swap(incoming))
	return to
}

func TestEmptySnapshot(t *testing.T) {
	t.Parallel()
	s := openStore(t, vfs.NewMem())
	require.Equal(t, s.State(), roundTrip(t, s).State())
}

func TestCheckpointDoesNotMove(t *testing.T) {
	t.Parallel()
	s := openStore(t, vfs.NewMem())
	set := func(index uint64, value string) {
		setMeta(t, s, RaftPosition{Index: index, Term: 2}, "x", []byte(value))
	}
	set(5, "then")
	c, err := s.Checkpoint()
	require.NoError(t, err)
	set(6, "now")
	_, err = s.Flush()
	require.NoError(t, err)

	require.Equal(t, RaftPosition{Index: 5, Term: 2}, c.RaftPosition())
	entries, err := c.Metadata()
	require.NoError(t, err)
	require.Equal(t, map[string][]byte{"x": []byte("then")}, entries)
	one, err := io.ReadAll(c.Reader())
	require.NoError(t, err)
	two, err := io.ReadAll(c.Reader())
	require.NoError(t, err)
	require.Equal(t, one, two)
	half := c.Reader()
	_, err = io.CopyN(io.Discard, half, c.Size()/2)
	require.NoError(t, err)
	require.NoError(t, half.Close(), "a stream may be closed early")
	require.NoError(t, c.Close())
	onlyLive(t, s)
}

func TestReadersGoOnAcrossSwap(t *testing.T) {
	t.Parallel()
	_, stream := sender(t)
	s := openStore(t, vfs.NewMem())
	for i := range 10 {
		publish(t, s, event("a", fmt.Sprint(i), `{}`), event("b", fmt.Sprint(i), `{"x":"`+strings.Repeat("y", 500)+`"}`))
	}
	incoming, err := s.Receive(t.Context(), bytes.NewReader(stream))
	require.NoError(t, err)
	var seen []uint64
	for r, err := range s.Events(context.Background(), oncelog.Query{}) {
		require.NoError(t, err)
		if seen = append(seen, r.ID); r.ID == 3 {
			require.NoError(t, s.Swap(incoming), "the iteration holds no lock while its loop body runs")
		}
	}
	require.Len(t, seen, 20, "the upper bound was fixed at the start")
}

func TestDiscardAndLeftovers(t *testing.T) {
	t.Parallel()
	_, stream := sender(t)
	fs := vfs.NewMem()
	s := openStore(t, fs)
	incoming, err := s.Receive(t.Context(), bytes.NewReader(stream))
	require.NoError(t, err)
	require.NoError(t, incoming.Discard())
	onlyLive(t, s)

	_, err = s.Receive(t.Context(), bytes.NewReader(stream))
	require.NoError(t, err)
	c, err := s.Checkpoint()
	require.NoError(t, err)
	require.NoError(t, c.db.Close())
	require.NoError(t, fs.MkdirAll(fs.PathJoin(testDir, generationName(7)), 0o755))
	require.NoError(t, fs.MkdirAll(fs.PathJoin(testDir, "theirs"), 0o755))
	require.NoError(t, s.Close())
	s = openStore(t, fs)
	require.NoError(t, fs.Remove(fs.PathJoin(testDir, "theirs")), "unknown files stay")
	onlyLive(t, s)
}

// TestStreamIsRefused truncates a stream, extends it and flips its bits.
func TestStreamIsRefused(t *testing.T) {
	t.Parallel()
	_, stream := sender(t)
	s := openStore(t, vfs.NewMem())
	publish(t, s, event("live", "1", `{}`))
	before := s.State()
	refused := func(stream []byte, what string) error {
		_, err := s.Receive(t.Context(), bytes.NewReader(stream))
		require.Error(t, err, what)
		return err
	}
	step := max(1, len(stream)/150)
	for n := 0; n < len(stream); n += step {
		require.ErrorIs(t, refused(stream[:n], "cut off"), oncelog.ErrCorrupt)
	}
	require.ErrorIs(t, refused(append(bytes.Clone(stream), 0), "one byte longer"), oncelog.ErrCorrupt)
	for at := 0; at < len(stream); at += step {
		flipped := bytes.Clone(stream)
		flipped[at] ^= 0x10
		require.True(t, isRejection(refused(flipped, fmt.Sprintf("flipped byte %d of %d", at, len(stream)))), at)
	}
	err := refused(stream[:len(stream)-1], "cut off in the last file")
	require.ErrorContains(t, err, "marker.manifest", "the error names the file")
	flipped := bytes.Clone(stream)
	flipped[bytes.Index(stream, []byte(".sst"))+1000] ^= 1
	err = refused(flipped, "flipped in a table")
	require.ErrorContains(t, err, ".sst", "the error names the file")
	require.Equal(t, before, s.State())
	onlyLive(t, s)
}

func TestStreamNames(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"MANIFEST-000001", "000004.sst", "marker.manifest.000001.MANIFEST-000001"} {
		require.True(t, plainName(name), name)
	}
	for _, name := range []string{"", ".", "..", "../x", "a/b", `a\b`, "a\x00", ".hidden", "é"} {
		require.False(t, plainName(name), name)
	}
}

// stream returns a valid stream with the given names and contents.
func stream(files ...[2]string) []byte {
	var listed []streamedFile
	for _, f := range files {
		listed = append(listed, streamedFile{name: f[0], size: int64(len(f[1]))})
	}
	header, _ := encodeHeader(listed)
	b := bytes.NewBuffer(header)
	for i, f := range files {
		if err := listed[i].write(b, strings.NewReader(f[1]), nil); err != nil {
			panic(err)
		}
	}
	return b.Bytes()
}

func TestStreamOfHostileFiles(t *testing.T) {
	t.Parallel()
	s := openStore(t, vfs.NewMem())
	for name, b := range map[string][]byte{
		"no database":    stream([2]string{"a", "x"}),
		"leaves its dir": stream([2]string{"../CURRENT", "gen-000009"}),
		"same name":      stream([2]string{"a", "x"}, [2]string{"a", "y"}),
		"wrong order":    stream([2]string{"b", "x"}, [2]string{"a", "y"}),
		"no files":       stream(),
		"no stream":      []byte(strings.Repeat("x", 100)),
		"empty":          nil,
	} {
		_, err := s.Receive(t.Context(), bytes.NewReader(b))
		require.ErrorIs(t, err, oncelog.ErrCorrupt, name)
	}
	newer := stream([2]string{"a", "x"})
	newer[7]++
	_, err := s.Receive(t.Context(), bytes.NewReader(newer))
	require.ErrorIs(t, err, ErrFormat)
	onlyLive(t, s)
}

// TestDamageIsNotPassedOn flips bits in the sender's tables. The checksums of the stream are still
// right, but those of the tables aren't.
func TestDamageIsNotPassedOn(t *testing.T) {
	t.Parallel()
	fs := vfs.NewMem()
	s := openStore(t, fs)
	var events []*oncelog.Event
	for i := range 1000 {
		events = append(events, event("a", fmt.Sprint(i), `{}`))
	}
	publish(t, s, events...)
	c, err := s.Checkpoint()
	require.NoError(t, err)
	defer func() { require.NoError(t, c.Close()) }()
	at := slices.IndexFunc(c.files, func(f streamedFile) bool { return strings.HasSuffix(f.name, ".sst") })
	path := fs.PathJoin(c.dir, c.files[at].name)
	to := openStore(t, vfs.NewMem())
	receive := func() error {
		r := c.Reader()
		_, err := to.Receive(t.Context(), r)
		require.NoError(t, r.Close())
		return err
	}
	for offset := int64(100); offset < c.files[at].size; offset += c.files[at].size / 20 {
		flip(t, fs, path, offset)
		err = receive()
		flip(t, fs, path, offset)
		if err != nil {
			require.ErrorIs(t, err, oncelog.ErrCorrupt)
			continue
		}
	}
	flip(t, fs, path, 100)
	err = receive()
	require.ErrorIs(t, err, oncelog.ErrCorrupt)
	require.ErrorContains(t, err, c.files[at].name)
	require.ErrorIs(t, c.VerifyChecksums(t.Context()), oncelog.ErrCorrupt, "a backup has no receiver that would notice")
	flip(t, fs, path, 100)
	err = receive()
	require.NoError(t, err)
	require.NoError(t, c.VerifyChecksums(t.Context()))
}

// flip changes one bit of a file in place.
func flip(t *testing.T, fs vfs.FS, path string, at int64) {
	t.Helper()
	f, err := fs.OpenReadWrite(path, vfs.WriteCategoryUnspecified)
	require.NoError(t, err)
	var b [1]byte
	_, err = f.ReadAt(b[:], at)
	require.NoError(t, err)
	b[0] ^= 0x40
	_, err = f.WriteAt(b[:], at)
	require.NoError(t, err)
	require.NoError(t, f.Close())
}

// isRejection reports whether an invalid stream may cause err.
func isRejection(err error) bool {
	return errors.Is(err, oncelog.ErrCorrupt) || errors.Is(err, ErrFormat)
}

// smallDisk is a file system that reports a fixed number of free bytes.
type smallDisk struct {
	vfs.FS
	free uint64
}

func (d smallDisk) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{AvailBytes: d.free}, nil
}

// TestASnapshotLeavesTheReserve checks that a snapshot that is too large for the disk is rejected
// before anything is written.
func TestASnapshotLeavesTheReserve(t *testing.T) {
	t.Parallel()
	files := stream([2]string{"a", "some text"})
	const size, reserve = 23, 1000 // what follows the header
	for free, want := range map[uint64]error{size + reserve: nil, size + reserve - 1: oncelog.ErrDiskFull, reserve - 1: oncelog.ErrDiskFull} {
		fs := smallDisk{vfs.NewMem(), free}
		require.NoError(t, fs.MkdirAll("in", 0o755))
		err := receiveFiles(fs, "in", reserve, bytes.NewReader(files))
		names, listed := fs.List("in")
		require.NoError(t, listed)
		if want != nil {
			require.ErrorIs(t, err, want, "%d bytes free", free)
			require.Empty(t, names)
			continue
		}
		require.NoError(t, err)
		require.Equal(t, []string{"a"}, names)
	}
}

// A long read of a meter doesn't hold up a snapshot, so it can outlast its generation.
func TestTheLastReaderRemovesAReplacedGeneration(t *testing.T) {
	t.Parallel()
	_, stream := sender(t)
	s := openStore(t, vfs.NewMem())
	old, err := s.retain()
	require.NoError(t, err)
	incoming, err := s.Receive(t.Context(), bytes.NewReader(stream))
	require.NoError(t, err)
	require.NoError(t, s.Swap(incoming))
	require.Zero(t, s.AllPurged(), "the old generation may have erased events")
	_, err = loadSummary(old.db)
	require.NoError(t, err)

	s.drop(old)
	onlyLive(t, s)
	require.Equal(t, s.Purged(), s.AllPurged())
}
