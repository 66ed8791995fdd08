package column

import (
	"bytes"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// countingFile counts what is read from it.
type countingFile struct {
	content      []byte
	reads, bytes int
}

func (f *countingFile) ReadAt(p []byte, at int64) (int, error) {
	f.reads++
	f.bytes += len(p)
	return bytes.NewReader(f.content).ReadAt(p, at)
}

const customers = 2000

// customer returns names of different lengths. One of them is longer than several pieces.
func customer(offset uint32) string {
	if offset == 700 {
		return strings.Repeat("long", 500)
	}
	return fmt.Sprint("customer-", offset*offset)
}

// customerFile returns a file in which each event has its own customer, and whose pieces have their checksums.
func customerFile(t *testing.T) ([]byte, *Directory) {
	b := NewBuilder(2, customers)
	for offset := range uint32(customers) {
		b.Add(int(offset), 0)
		b.Set(int(offset), 0, Value{2, []byte(customer(offset))})
	}
	file, d := encode(t, b)
	require.NoError(t, pick(t, bytes.NewReader(file), d, 0))
	return file, d
}

// pick picks some customers with a new reader. Unless that fails, it requires their names.
func pick(t *testing.T, file io.ReaderAt, d *Directory, offsets ...uint32) error {
	var r Reader
	r.OpenField(file, d, 0)
	codes, err := r.Pick(offsets)
	for j, code := range codes {
		require.Equal(t, customer(offsets[j]), string(r.Value(code).Text))
	}
	return err
}

func TestPickReadsLittleOfADictionary(t *testing.T) {
	t.Parallel()
	content, d := customerFile(t)
	for offset := range uint32(customers) {
		file := &countingFile{content: content}
		require.NoError(t, pick(t, file, d, offset))
		require.Less(t, file.bytes, d.DictionaryBytes(0)/8)
	}
}

func TestPickReadsAWholeDictionaryForManyWords(t *testing.T) {
	t.Parallel()
	content, d := customerFile(t)
	var offsets []uint32
	for offset := uint32(0); offset < customers; offset += 20 {
		offsets = append(offsets, offset)
	}
	file := &countingFile{content: content}
	require.NoError(t, pick(t, file, d, offsets...))
	require.Less(t, file.reads, 2*mostPieces)
}

func TestAReaderKnowsWhichPiecesItHas(t *testing.T) {
	t.Parallel()
	content, d := customerFile(t)
	var r Reader
	r.OpenField(bytes.NewReader(content), d, 0)
	_, err := r.Pick([]uint32{5})
	require.NoError(t, err)
	codes, err := r.Read([]uint32{1500})
	require.NoError(t, err)
	require.Equal(t, customer(1500), string(r.Value(codes[0]).Text), "Read completes the dictionary")

	r.OpenField(bytes.NewReader(bytes.Replace(content, []byte(customer(1500)), []byte(customer(1501)), 1)), d, 0)
	_, err = r.Pick([]uint32{1500})
	require.ErrorIs(t, err, errCorrupt, "another file has other pieces")
}

func TestPickNoticesCorruptedPieces(t *testing.T) {
	t.Parallel()
	content, d := customerFile(t)
	const offset = 1234
	dictionary := int(d.start) + int(d.headers[1].At)
	name := bytes.Index(content, []byte(customer(offset)))
	// The missing value is the word 0.
	for _, at := range []int{dictionary + 4*offset, dictionary + 4*(offset+1), name, name + len(customer(offset)) - 1} {
		corrupted := slices.Clone(content)
		corrupted[at] ^= 1
		require.ErrorIs(t, pick(t, bytes.NewReader(corrupted), d, offset), errCorrupt, at)

		// The checksums must never come from a corrupted dictionary.
		fresh, err := ReadDirectory(bytes.NewReader(corrupted), int64(len(corrupted)), 2, owner)
		require.NoError(t, err)
		for range 2 {
			require.ErrorIs(t, pick(t, bytes.NewReader(corrupted), fresh, offset), errCorrupt, at)
		}
	}
	require.Error(t, pick(t, bytes.NewReader(content[:name]), d, offset))
}
