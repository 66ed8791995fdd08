package node

import (
	"math"
	"syscall"
)

// maxConnections bounds the API's connections, and maxTables the tables that the store keeps open:
// enough for the keys of a billion events. If few files are allowed,
// enoughTables is the most that the connections leave.
const (
	maxConnections = 2048
	maxTables      = 24_000
	enoughTables   = 1000
)

// shareOfFiles divides the process's open files between API connections and the store's tables.
// Without these limits, clients could use up all files, and the store could no longer open its
// tables or Raft reach the other nodes.
func shareOfFiles(all int) (connections, tables int) {
	// Files of the Raft log, gossip and the Raft port, including handshakes in progress, and the tables of a copy
	// that is being verified.
	const others = 384
	left := all - min(others, all/8*3)
	connections = min(left-min(left/2, enoughTables), maxConnections)
	return connections, min(left-connections, maxTables)
}

// openFiles returns how many files this process can have open.
func openFiles() int {
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil || limit.Cur > math.MaxInt32 {
		return math.MaxInt32
	}
	return int(limit.Cur)
}
