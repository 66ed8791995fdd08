package memory

import (
	"io/fs"
	"path"
	"strconv"
	"strings"

	"github.com/oncelog/oncelog/node/internal/cgroup"
)

// throttledAbove returns the lowest memory.high of this process's cgroup and its parents, or 0 if there is none.
// systemd's MemoryHigh= sets it. Above it, Linux slows a process down so much that a node would lose its leadership.
func throttledAbove(root fs.FS) (lowest int64) {
	for dir := range cgroup.Dirs(root, cgroup.Unified) { // Only version 2 of cgroups has this limit.
		text, _ := fs.ReadFile(root, path.Join(dir, "memory.high"))
		high, _ := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64) // "max" becomes 0.
		lowest = lowerLimit(lowest, high)
	}
	return lowest
}

// lowerLimit returns the lower of two limits, where 0 means no limit.
func lowerLimit(a, b int64) int64 {
	if a == 0 || b == 0 {
		return a + b
	}
	return min(a, b)
}
