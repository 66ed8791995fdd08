package memory

import (
	"math"
	"testing"
	"testing/fstest"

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

func TestTheRowsFitNextToTheHeapAndTheKeys(t *testing.T) {
	const unset = math.MaxInt64 >> 20
	for name, mib := range map[string]struct{ all, heapLimit, keys, want int64 }{
		"a small container": {512, unset, 128, 128},
		"2 GiB":             {2048, unset, 512, 128},
		"8 GiB":             {8192, unset, 2048, 512},
		"a large machine":   {65536, unset, 16384, 1024},
		"a small heap":      {8192, 1024, 2048, 512},
		"a large heap":      {8192, 6144, 1366, 277},
		"a heap of 100%":    {8192, 8192, 512, 128},
		"a large key cache": {8192, unset, 6000, 128},
	} {
		require.Equal(t, mib.want<<20, shareForRows(mib.all<<20, mib.heapLimit<<20, mib.keys<<20), name)
	}
}

func TestTheLowestMemoryHighCounts(t *testing.T) {
	const unit = "1:name=systemd:/\n0::/system.slice/oncelog.service\n"
	for name, c := range map[string]struct {
		groups, root, slice, service string
		want                         int64
	}{
		"no limit":           {unit, "", "max\n", "max\n", 0},
		"the service's":      {unit, "", "max\n", "500\n", 500},
		"the slice's":        {unit, "", "400\n", "500\n", 400},
		"the container's":    {"0::/\n", "300\n", "100\n", "", 300},
		"cgroups, version 1": {"4:memory:/system.slice\n", "", "400\n", "", 0},
	} {
		require.Equal(t, c.want, throttledAbove(fstest.MapFS{
			"proc/self/cgroup":                                       {Data: []byte(c.groups)},
			"sys/fs/cgroup/memory.high":                              {Data: []byte(c.root)},
			"sys/fs/cgroup/system.slice/memory.high":                 {Data: []byte(c.slice)},
			"sys/fs/cgroup/system.slice/oncelog.service/memory.high": {Data: []byte(c.service)},
		}), name)
	}
	require.Zero(t, throttledAbove(fstest.MapFS{}))
}
