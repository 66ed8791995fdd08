// Package cgroup reads limits that Linux sets for this process. On other systems, it finds none.
//
// It expects the cgroups in /sys/fs/cgroup, where systemd and the container runtimes mount them.
package cgroup

import (
	"fmt"
	"io/fs"
	"iter"
	"math"
	"path"
	"slices"
	"strings"
)

// Unified selects version 2 of cgroups, which has one tree for all controllers.
const Unified = ""

// Dirs yields the directories of this process's cgroup and its parents, for a controller of version 1 or for [Unified].
// root is the root of the file system.
//
// Some of them may not exist: a container can see the path that its group has on the host, although that group is at
// the top of its own tree.
func Dirs(root fs.FS, controller string) iter.Seq[string] {
	return func(yield func(string) bool) {
		groups, _ := fs.ReadFile(root, "proc/self/cgroup") // Only Linux has it.
		for line := range strings.Lines(string(groups)) {
			// A line has a number, the controllers and the group, as in "3:cpu,cpuacct:/system.slice".
			fields := strings.SplitN(strings.TrimSpace(line), ":", 3)
			if len(fields) < 3 || !slices.Contains(strings.Split(fields[1], ","), controller) {
				continue
			}
			group := path.Clean("/" + fields[2])
			for yield(path.Join("sys/fs/cgroup", controller, group)) && group != "/" {
				group = path.Dir(group)
			}
			return
		}
	}
}

// CPUQuota returns how many cores this process may use on average, or +Inf if it has no limit. Go's GOMAXPROCS
// can't tell: it's a whole number, is at least 2, and ignores the limits of parent groups.
func CPUQuota(root fs.FS) float64 {
	lowest := math.Inf(1)
	for dir := range Dirs(root, Unified) {
		lowest = min(lowest, parseQuota(read(root, dir, "cpu.max")))
	}
	for dir := range Dirs(root, "cpu") {
		lowest = min(lowest, parseQuota(read(root, dir, "cpu.cfs_quota_us")+" "+read(root, dir, "cpu.cfs_period_us")))
	}
	return lowest
}

// parseQuota converts a quota and its period into cores. Without a limit, the quota is "max" or -1.
func parseQuota(text string) float64 {
	var quota, period int64
	if _, err := fmt.Sscan(text, &quota, &period); err != nil || quota <= 0 || period <= 0 {
		return math.Inf(1)
	}
	return float64(quota) / float64(period)
}

// read returns the text of a file, or "" if it can't be read.
func read(root fs.FS, dir, name string) string {
	text, _ := fs.ReadFile(root, path.Join(dir, name))
	return string(text)
}
