package cli

import (
	"os"
	"runtime/debug"
)

// SetGCPercent sets by how many percent the heap may grow before garbage is collected. The
// environment variable GOGC takes precedence.
func SetGCPercent(percent int) {
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(percent)
	}
}

const (
	// NodeGCPercent lets the heap of a node grow by 75% before garbage is collected. With Go's
	// default of 100, a node needs about 25 MiB more under load, and 3% less CPU time. Outside of a
	// container, there is no memory limit: if a node's live memory came close to it, the node would
	// spend half of its CPU time on garbage collection, and fall behind.
	NodeGCPercent = 75
	// LoadGCPercent is for a load generator, and for a worker that writes to a database. Little of
	// their heap is live, so with the default, they would collect garbage every 4 MiB.
	LoadGCPercent = 400
)
