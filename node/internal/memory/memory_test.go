package memory

import (
	"math"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTheKeysFitNextToTheHeap(t *testing.T) {
	const unset = math.MaxInt64
	for name, c := range map[string]struct{ machine, container, heapLimit, want int64 }{
		"a machine":                   {8000, 0, unset, 2000},
		"a container":                 {8000, 1600, unset, 400},
		"a limit above the machine's": {8000, 9000, unset, 2000},
		"a small heap":                {8000, 1600, 800, 400},
		"a heap of 90%":               {8000, 1600, 1440, 106},
		"a heap of 100%":              {8000, 1600, 1600, 100},
		"an unknown machine":          {0, 0, unset, assumedBytes / 4},
	} {
		require.Equal(t, c.want, shareForKeys(c.machine, c.container, c.heapLimit), name)
	}
	require.Positive(t, ForKeys())
}
