package column

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
)

// Offsets without gaps have their own way to unpack, up to a width.
func TestCodesOfEachWidthCanBeginAtEachBit(t *testing.T) {
	t.Parallel()
	const n = 600
	random := rand.New(rand.NewPCG(1, 1))
	for digitBits := range pairWidth + 4 {
		b, texts := NewBuilder(2, n), make([]string, n)
		for offset := range n {
			texts[offset] = strconv.Itoa(random.IntN(1 << digitBits))
			b.Add(offset, 0)
			b.Set(offset, 0, Value{3, []byte(texts[offset])})
		}
		file, d := encode(t, b)
		var r Reader
		r.OpenField(bytes.NewReader(file), d, 0)
		for first := range uint32(8) {
			all := AppendOffsets(nil, first, n)
			for _, offsets := range [][]uint32{all, slices.Concat(all[:9], all[10:])} {
				codes, err := r.Read(offsets)
				require.NoError(t, err)
				var want, got []string
				for j, offset := range offsets {
					want = append(want, texts[offset])
					got = append(got, string(r.Value(codes[j]).Text))
				}
				require.Equal(t, want, got, "%d bits from the offset %d", r.Width(), first)
			}
		}
	}
}
