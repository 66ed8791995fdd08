package archive

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"slices"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/backup"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// history returns entries that differ from those of other branches after the third.
func history(branch int) (entries []*raft.Log) {
	for i := range 10 {
		e := &raft.Log{Index: uint64(i), Term: 2, Data: []byte("entry"), AppendedAt: time.Unix(int64(i), 0)}
		if i > 3 {
			e.AppendedAt = e.AppendedAt.Add(time.Duration(branch))
		}
		entries = append(entries, e)
	}
	return entries
}

func segmentOf(entries []*raft.Log, first, last uint64) (*file, []byte) {
	var w segmentWriter
	w.begin()
	for _, e := range entries[first : last+1] {
		w.add(e)
	}
	h := header{First: first, Last: last, HashBefore: hashOf(entries[first-1]), LastHash: hashOf(entries[last])}
	return &file{kind: kindSegment, first: first, end: point{index: last, hash: h.LastHash}}, w.finish(h)
}

func sealed(body []byte) []byte {
	return binary.BigEndian.AppendUint32(slices.Clone(body), store.Checksum(body))
}

func TestASegmentRejectsEachChangeAndEachCut(t *testing.T) {
	_, data := segmentOf(history(0), 1, 9)
	var r segmentReader
	require.NoError(t, r.open(data))
	for i := range data {
		require.ErrorIs(t, r.open(data[:i]), oncelog.ErrCorrupt)
		changed := slices.Clone(data)
		changed[i] ^= 1
		require.ErrorIs(t, r.open(changed), oncelog.ErrCorrupt)
	}
	data[len(segmentMagic)]++
	require.ErrorIs(t, r.open(sealed(data[:len(data)-checksumBytes])), backup.ErrVersion)
}

// FuzzSegment adds the right checksum, so that its input reaches the decoder.
func FuzzSegment(f *testing.F) {
	_, data := segmentOf(history(0), 1, 9)
	f.Add(data[:len(data)-checksumBytes])
	f.Add(data[:len(data)-20])
	var r segmentReader
	f.Fuzz(func(t *testing.T, body []byte) {
		if r.open(sealed(body)) != nil {
			return
		}
		for index := r.First; r.hasMore(); index++ {
			e, err := r.read()
			if err != nil {
				require.ErrorIs(t, err, oncelog.ErrCorrupt)
				return
			}
			require.Equal(t, index, e.Index)
		}
	})
}

func FuzzNames(f *testing.F) {
	for _, name := range []string{"", "production", unnamed, "../a/b", `ü "_41`, "1-2-3-4-5.segment"} {
		f.Add(name)
	}
	f.Fuzz(func(t *testing.T, name string) {
		require.Regexp(t, `^[\w-]+$`, escapeName(name))
		require.Equal(t, name, unescapeName(escapeName(name)))
		if parsed, ok := parseFile(name); ok {
			require.Equal(t, name, parsed.name())
		}
	})
}

func TestEachEntryIsReadOnceOrTheReaderFails(t *testing.T) {
	type stored struct {
		first, last uint64
		branch      int
		isDamaged   bool
	}
	for name, c := range map[string]struct {
		segments []stored
		err      string
	}{
		"two leaders overlap": {segments: []stored{{first: 1, last: 5}, {first: 3, last: 4}, {first: 4, last: 9}}},
		"another file has the entries": {
			segments: []stored{{first: 2, last: 5, isDamaged: true}, {first: 2, last: 7}, {first: 6, last: 9}},
		},
		"a gap":           {[]stored{{first: 2, last: 5}, {first: 7, last: 9}}, "--until-entry 5"},
		"a damaged end":   {[]stored{{first: 2, last: 5}, {first: 6, last: 9, isDamaged: true}}, "-6.segment: "},
		"another history": {[]stored{{first: 2, last: 5}, {first: 6, last: 9, branch: 1}}, "another history"},
		"another history that overlaps": {
			[]stored{{first: 2, last: 5}, {first: 3, last: 9, branch: 1}}, "another history",
		},
	} {
		t.Run(name, func(t *testing.T) {
			p, d := newMemoryPlace(), newFolder("", Lineage{uuid.New()}, time.Now())
			for _, s := range c.segments {
				f, data := segmentOf(history(s.branch), s.first, s.last)
				if s.isDamaged {
					data[headerBytes]++
				}
				require.NoError(t, p.Put(t.Context(), d.pathOf(f), bytes.NewReader(data), int64(len(data))))
			}
			want := history(0)
			r := newEntryReader(&source{place: watch(p), folder: listed(t, p)[0]}, point{index: 1, hash: hashOf(want[1])}, 9)
			defer r.stop()
			for index := 2; ; index++ {
				e, _, err := r.read(t.Context())
				if errors.Is(err, io.EOF) {
					require.Empty(t, c.err)
					require.Len(t, want, index)
					return
				}
				if err != nil {
					require.NotEmpty(t, c.err, err)
					require.ErrorContains(t, err, c.err)
					return
				}
				require.Equal(t, want[index], e)
			}
		})
	}
}
