// Package memory decides how much of the machine's memory a store may use for its dedup keys, and keeps a node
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
	// Each of these is 0 if it's unknown or unlimited.
	machine, _ := memlimit.FromSystem()
	container, _ := memlimit.FromCgroup()
	return shareForKeys(int64(machine), lowerLimit(int64(container), throttledAbove(os.DirFS("/"))), goLimit.ofProgram())
}

// shareForKeys returns a quarter of the memory, or less if the heap's limit leaves little. GOMEMLIMIT
// doesn't count the key cache, so both must fit together.
func shareForKeys(machine, container, heapLimit int64) int64 {
	all := cmp.Or(machine, container, assumedBytes)
	if container > 0 {
		all = min(all, container)
	}
	// Without GOMEMLIMIT, the limit is the largest number.
	if heapLimit > all {
		return all / 4
	}
	// The recent keys and the rows of meters are outside of the heap too.
	share := (all - heapLimit) * 2 / 3
	// People often give the heap all of a container's memory, but a node needs at least the indexes.
	return min(max(share, all/16), all/4)
}
