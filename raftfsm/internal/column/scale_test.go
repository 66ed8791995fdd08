package column

import (
	"bytes"
	"fmt"
	"math/big"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

// hasScale reports whether a column with some texts has a scale. If so, it requires that the scale is exact.
func hasScale(t require.TestingT, texts ...string) bool {
	b := NewBuilder(2, len(texts))
	for offset, text := range texts {
		b.Add(offset, 0)
		b.Set(offset, 0, Value{3, []byte(text)})
	}
	file, d := encode(t, b)
	var r Reader
	r.OpenField(bytes.NewReader(file), d, 0)
	codes, err := r.Read(AppendOffsets(nil, 0, uint32(len(texts))))
	require.NoError(t, err)
	var s Scale
	if !r.Scale(&s) {
		return false
	}
	require.LessOrEqual(t, s.Most, uint64(MaxMultiple))
	for j, code := range codes {
		_, _, isPlain := shapeOf([]byte(texts[j]))
		multiple, ok := s.Of(code)
		require.Equal(t, isPlain, ok, texts[j])
		if ok {
			want, _ := new(big.Rat).SetString(texts[j])
			require.Zero(t, want.Cmp(new(big.Rat).Mul(big.NewRat(multiple, 1), big.NewRat(s.Unit, 1e18))), texts[j])
			require.LessOrEqual(t, uint64(max(multiple, -multiple)), s.Most)
		}
	}
	return true
}

func TestAScaleIsExact(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) { hasScale(t, rapid.SliceOfN(texts(), 1, 4).Draw(t, "texts")...) })
}

func TestAScaleHasLimits(t *testing.T) {
	t.Parallel()
	require.True(t, hasScale(t, "7", "0.5", "-1.25", "-0", "1e3"))
	require.True(t, hasScale(t, "35184372088831", "-35184372088831", "0"))
	require.True(t, hasScale(t, "1000000000000", "0.1"))
	require.False(t, hasScale(t, "1000000000000", "0.01"), "a multiple would be too large")
	require.False(t, hasScale(t, "18446744073710", "18446744.073710"), "a multiple would overflow to 448384")

	var texts []string
	for i := range scaleWords - 2 { // The missing value and the shape are words too.
		texts = append(texts, fmt.Sprint("odd", i))
	}
	require.True(t, hasScale(t, append(texts, "5")...))
	require.False(t, hasScale(t, append(texts, "5", "0.5")...))
}
