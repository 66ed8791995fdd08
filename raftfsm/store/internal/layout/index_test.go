package layout

import (
	"bytes"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

func TestSpans(t *testing.T) {
	t.Parallel()
	const s = Instant(time.Second)
	for name, c := range map[string]struct {
		times []Instant
		want  []Span
	}{
		"one":              {[]Instant{5}, []Span{{5, 5}}},
		"a second":         {[]Instant{s, 0, 5}, []Span{{0, s}}},
		"a hole":           {[]Instant{9*s + 1, 8 * s, 9 * s, 1}, []Span{{1, 1}, {8 * s, 9*s + 1}}},
		"the widest hole":  {[]Instant{0, 2 * s, 5 * s, 7 * s}, []Span{{0, 2 * s}, {5 * s, 7 * s}}},
		"the first of two": {[]Instant{0, 2 * s, 4 * s}, []Span{{0, 0}, {2 * s, 4 * s}}},
		"the ends of time": {[]Instant{math.MaxUint64, 0}, []Span{{0, 0}, {math.MaxUint64, math.MaxUint64}}},
	} {
		require.Equal(t, c.want, AppendSpans(nil, slices.Clone(c.times)), name)
	}
	many := make([]Instant, 64)
	for i := range many {
		many[i] = Instant(i) * 2 * s
	}
	require.Len(t, AppendSpans(nil, many), 6, "one hole, and one for each 16 events")
}

// FuzzParseTimeEntry checks that only what put encodes is accepted.
func FuzzParseTimeEntry(f *testing.F) {
	key, value := make([]byte, TimeKeyLen), make([]byte, TimeValueLen)
	TimeEntry{Span{5, 9}, 7}.Put(key, value)
	f.Add(key, value)
	f.Add(value, key)
	f.Fuzz(func(t *testing.T, key, value []byte) {
		e, err := ParseTimeEntry(key, value)
		if err != nil {
			require.ErrorIs(t, err, oncelog.ErrCorrupt)
			return
		}
		againKey, againValue := make([]byte, TimeKeyLen), make([]byte, TimeValueLen)
		e.Put(againKey, againValue)
		require.Equal(t, key, againKey)
		require.Equal(t, value, againValue)
	})
}

// FuzzParseTopicEntry checks that only what put encodes is accepted.
func FuzzParseTopicEntry(f *testing.F) {
	value := make([]byte, TopicValueLen)
	one := TopicEntry{1, 36, Span{5, 9}}
	one.Put(value)
	f.Add(value)
	f.Add(value[:4])
	f.Fuzz(func(t *testing.T, value []byte) {
		e, err := ParseTopicEntry(value)
		if err != nil {
			require.ErrorIs(t, err, oncelog.ErrCorrupt)
			return
		}
		again := make([]byte, TopicValueLen)
		e.Put(again)
		require.True(t, bytes.Equal(value, again))
	})
}
