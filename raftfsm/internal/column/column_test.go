package column

import (
	"bytes"
	"fmt"
	"math"
	"math/big"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

// event has a timestamp and two values, of which the first is never missing.
type event struct {
	timestamp int64
	values    [2]Value
}

const owner = 7

func add(b *Builder, events map[int]event, from, to int) {
	for offset := from; offset < to; offset++ {
		e, exists := events[offset]
		if !exists {
			continue
		}
		b.Add(offset, e.timestamp)
		for field, v := range e.values {
			if v.Kind != 0 {
				b.Set(offset, field, v)
			}
		}
	}
}

func encode(t require.TestingT, b *Builder) ([]byte, *Directory) {
	columns := b.Encode()
	parts, built := columns.Complete([]byte("the index"), owner)
	file := slices.Concat(parts...)
	require.Len(t, file, len("the index")+columns.Len())
	read, err := ReadDirectory(bytes.NewReader(file), int64(len(file)), 2, owner)
	require.NoError(t, err)
	require.Equal(t, built, read)
	return file, read
}

func load(t require.TestingT, b *Builder, file []byte, d *Directory) {
	for field := range b.fields {
		require.NoError(t, b.LoadField(bytes.NewReader(file), d, field))
	}
}

// read returns the events at some offsets. An offset without an event has the zero event.
func read(file []byte, d *Directory, offsets []uint32) ([]event, error) {
	events := make([]event, len(offsets))
	var r Reader
	for field := range 2 {
		r.OpenField(bytes.NewReader(file), d, field)
		codes, err := r.Read(offsets)
		if err != nil {
			return nil, err
		}
		for i, code := range codes {
			if v := r.Value(code); v.Kind != 0 {
				events[i].values[field] = Value{v.Kind, append([]byte{}, v.Text...)}
			}
		}
	}
	r.OpenTimes(bytes.NewReader(file), d)
	codes, err := r.Read(offsets)
	for i, code := range codes {
		if events[i].values[0].Kind != 0 {
			events[i].timestamp = r.Timestamp(code)
		}
	}
	return events, err
}

// texts returns a new generator each time, because parallel tests can't share one.
func texts() *rapid.Generator[string] {
	return rapid.OneOf(
		rapid.StringMatching(`-?[0-9]{1,15}(\.[0-9]{1,20})?`), rapid.StringMatching(`[-.0-9e]{0,4}`), rapid.String(),
		rapid.SampledFrom([]string{"35184372088831", "35184372088832", "-0.0", "0.000000000000000001", "18446744073709551617"}),
	)
}

func TestColumnsLoseNothing(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		pool := rapid.SliceOfN(texts(), 1, 40).Draw(t, "texts")
		times := rapid.SliceOfN(rapid.Int64(), 1, 5).Draw(t, "times")
		unit := rapid.SampledFrom([]int64{1, 1e3, 1e6, 1e9}).Draw(t, "unit")
		n := rapid.SampledFrom([]int{1, 511, 512, 513, 9000}).Draw(t, "events")
		events := make(map[int]event)
		for i := range n {
			e := event{timestamp: times[i%len(times)] / unit * unit}
			e.values[0] = Value{uint8(2 + i%3), []byte(pool[i%len(pool)])}
			if i%5 > 0 {
				e.values[1] = Value{3, []byte(pool[0])}
			}
			if i%7 != 6 {
				events[i] = e
			}
		}
		// The file is extended once, as the newest one is all the time.
		half := rapid.IntRange(1, n).Draw(t, "the first file's events")
		b := NewBuilder(2, half)
		add(b, events, 0, half)
		file, d := encode(t, b)
		b = NewBuilder(2, n)
		load(t, b, file, d)
		add(b, events, half, n)
		file, d = encode(t, b)

		offsets := AppendOffsets(nil, uint32(max(0, n-BatchEvents)), uint32(n))
		if rapid.Bool().Draw(t, "sparse") {
			offsets = slices.Sorted(slices.Values(rapid.SliceOfDistinct(rapid.Uint32Range(0, uint32(n-1)), rapid.ID).Draw(t, "offsets")))
		}
		got, err := read(file, d, offsets)
		require.NoError(t, err)
		for i, offset := range offsets {
			require.Equal(t, events[int(offset)], got[i], offset)
		}
	})
}

func TestNumbersAreExact(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		text := texts().Draw(t, "text")
		s, digits, ok := shapeOf([]byte(text))
		if !ok {
			return
		}
		require.Regexp(t, `^-?(0|[1-9]\d*)(\.\d+)?$`, text)
		require.Equal(t, text, string(s.appendNumber(nil, digits)))
		want, _ := new(big.Rat).SetString(text)
		got := new(big.Rat).Mul(new(big.Rat).SetUint64(digits), big.NewRat(s.unit(), 1e18))
		require.Zero(t, want.Cmp(got))
	})
}

func amounts(n int) map[int]event {
	events := make(map[int]event)
	for i := range n {
		events[i] = event{int64(i) * 1e6, [2]Value{{2, fmt.Append(nil, "c", i%10)}, {2, fmt.Appendf(nil, "0.%06d", i)}}}
	}
	return events
}

func TestOneOddValueOnlyCostsAWord(t *testing.T) {
	t.Parallel()
	const n = 10_000
	events := amounts(n)
	events[5] = event{values: [2]Value{events[5].values[0], {3, []byte("1e400")}}}
	b := NewBuilder(2, n)
	add(b, events, 0, n)
	file, _ := encode(t, b)
	require.Less(t, len(file), 5*n, "4 bits for the customer, 16 for the amount and 14 for the time")
}

func TestEachFlippedBitIsNoticed(t *testing.T) {
	t.Parallel()
	const n = 600
	b := NewBuilder(2, n)
	add(b, amounts(n), 0, n)
	file, _ := encode(t, b)
	for at := len("the index"); at < len(file); at++ {
		damaged := slices.Clone(file)
		damaged[at] ^= 1 << (at % 8)
		d, err := ReadDirectory(bytes.NewReader(damaged), int64(len(damaged)), 2, owner)
		if err == nil {
			_, err = read(damaged, d, []uint32{0, n - 1})
		}
		require.ErrorIs(t, err, errCorrupt, at)
	}
	_, err := ReadDirectory(bytes.NewReader(file), int64(len(file)), 2, owner+1)
	require.ErrorIs(t, err, errCorrupt)
}

// After an erasure, another file can have the same name and the same layout.
func TestADirectoryOnlyFitsItsOwnFile(t *testing.T) {
	t.Parallel()
	var files [2][]byte
	var d *Directory
	for i := range files {
		b := NewBuilder(2, 10)
		add(b, amounts(10), 0, 10)
		files[i], d = encode(t, b)
	}
	_, err := read(files[0], d, []uint32{0})
	require.ErrorIs(t, err, errCorrupt)
}

func TestAFieldWithTooLargeADictionaryHasNoColumn(t *testing.T) {
	t.Parallel()
	const n = 5
	events := amounts(n + 1)
	for i := range n {
		long := fmt.Append(nil, i, strings.Repeat("x", MaxDictionaryBytes/n))
		events[i] = event{math.MinInt64, [2]Value{events[i].values[0], {2, long}}}
	}
	b := NewBuilder(2, n)
	add(b, events, 0, n)
	file, d := encode(t, b)
	require.Less(t, len(file), 1000)
	b = NewBuilder(2, n+1)
	load(t, b, file, d)
	add(b, events, n, n+1)
	_, d = encode(t, b)
	require.True(t, d.Has([]int{0}))
	require.False(t, d.Has([]int{0, 1}), "not even once the file has grown")
}

func TestAClosedReaderSharesNoPages(t *testing.T) {
	t.Parallel()
	const n = 100
	b := NewBuilder(2, n)
	add(b, amounts(n), 0, n)
	file, d := encode(t, b)
	var readers [2]Reader
	for field := range readers {
		readers[field].OpenField(bytes.NewReader(file), d, field)
	}
	for range 3 {
		for field, want := range []string{"c2", "0.000042"} {
			r := &readers[field]
			codes, err := r.Read([]uint32{42})
			require.NoError(t, err)
			require.Equal(t, want, string(r.Value(codes[0]).Text))
			r.Close()
		}
	}
}
