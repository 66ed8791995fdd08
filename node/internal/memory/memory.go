// Package memory decides how much of the machine's memory a store may use for its caches, and keeps a node
// within the limit of its container.
package memory

import (
	"cmp"
	"os"

	"github.com/KimMachineGun/automemlimit/memlimit"
)

// assumedBytes is the memory of a machine that doesn't report it.
const assumedBytes = 4 << 30

// ForKeys returns the default limit of the key cache, in bytes.
func ForKeys() int64 {
	machine, container := limits()
	return shareForKeys(machine, container, goLimit.ofProgram())
}

// ForRows returns the default limit of each of the two row caches in bytes, given the key cache's limit.
func ForRows(keys int64) int64 { return shareForRows(usable(limits()), goLimit.ofProgram(), keys) }

// limits returns the memory of the machine and of the container. Each is 0 if it's unknown or unlimited.
func limits() (machine, container int64) {
	system, _ := memlimit.FromSystem()
	group, _ := memlimit.FromCgroup()
	return int64(system), lowerLimit(int64(group), throttledAbove(os.DirFS("/")))
}

func usable(machine, container int64) int64 {
	return cmp.Or(lowerLimit(machine, container), assumedBytes)
}

// shareForKeys returns a quarter of the memory, or less if the heap's limit leaves little. GOMEMLIMIT
// doesn't count the key cache, so both must fit together.
func shareForKeys(machine, container, heapLimit int64) int64 {
	all := usable(machine, container)
	// Without GOMEMLIMIT, the limit is the largest number.
	if heapLimit > all {
		return all / 4
	}
	// The recent keys and the rows of meters are outside of the heap too.
	share := (all - heapLimit) * 2 / 3
	// People often give the heap all of a container's memory, but a node needs at least the indexes.
	return min(max(share, all/16), all/4)
}

const (
	leastForRows = 128 << 20
	// The rows of past windows stay in a cache until it's full, so even a large machine needs a limit.
	mostForRows = 1 << 30
	// otherBytes covers what else is outside of the heap: the filters, the recent keys and the program's code.
	otherBytes = 128 << 20
)

// shareForRows returns a sixteenth of the memory, or less if two such caches don't fit next to the heap and the keys.
func shareForRows(all, heapLimit, keys int64) int64 {
	// Without GOMEMLIMIT, leave half for the heap and the system's cache of files.
	if heapLimit > all {
		heapLimit = all / 2
	}
	left := all - heapLimit - keys - otherBytes
	return max(min(all/16, left/2, mostForRows), leastForRows)
}
