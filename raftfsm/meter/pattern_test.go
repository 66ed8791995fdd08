package meter

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestASkipScanFindsAllRowsInFewSteps(t *testing.T) {
	t.Parallel()
	var keys [][]byte
	for i := range 3 * 1000 * 2 {
		keys = append(keys, AppendWindow(PrefixOf(1).With(fmt.Sprint("m", i/2000)).With(fmt.Sprint("c", i/2%1000)), int64(i%2)))
	}
	slices.SortFunc(keys, bytes.Compare)
	p, found, seeks := PatternOf([][]string{nil, {"c7", "c500", "nobody"}}), 0, 0
	for i := 0; i < len(keys); {
		if next := p.Skip(keys[i]); next == nil {
			found, i = found+1, i+1
		} else {
			i, _ = slices.BinarySearchFunc(keys, next, bytes.Compare)
			seeks++
			require.LessOrEqual(t, seeks, 3*4)
		}
	}
	require.Equal(t, 3*2*2, found)
}
