package dedup

import (
	sstblock "github.com/cockroachdb/pebble/v2/sstable/block"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// tableRead is a probe with its result.
type tableRead struct {
	probe
	// file and index are only set during the read's round.
	file  vfs.File
	index *blockIndex
	found Value
	err   error
	// isAnnounced means that the operating system was asked for the block.
	isAnnounced bool
}

// readTogether sets the results of some reads. It first announces all of them, so the disk works on them at the same
// time. That takes a fraction of the CPU time of a thread for each.
func readTogether(reads []tableRead, files *Files, o *overlapper) {
	for i := range reads {
		reads[i].open(files)
	}
	readMissingIndexes(reads, o)
	if len(reads) > 1 {
		for i := range reads {
			reads[i].announceBlock()
		}
	}
	// Not every system or file system acts on the announcement.
	o.run(len(reads), func(i int) {
		r := &reads[i]
		if r.err == nil {
			r.found, r.err = r.table.find(r.file, r.index, r.entry.Key)
		}
		r.file, r.index = nil, nil
	})
}

// announceEarly announces the reads in tables that only have an index in memory. There are many of those, and the disk
// would otherwise run out of work at the end of each round.
func announceEarly(reads []tableRead, files *Files) {
	for i := range reads {
		r := &reads[i]
		if r.isAnnounced || r.table.hasFilter() || r.table.index == nil || r.entry.isDecided() {
			continue
		}
		files.use(func() {
			r.open(files)
			r.announceBlock()
			r.file, r.index = nil, nil
		})
	}
}

func (r *tableRead) open(files *Files) {
	r.index, r.err = r.table.index, r.table.err
	if r.err == nil {
		r.file, r.err = files.get(r.table.path)
	}
}

// readMissingIndexes gives an index to the reads whose tables have none in memory.
func readMissingIndexes(reads []tableRead, o *overlapper) {
	// The reads of a table are adjacent, and the first one gets the index for all of them.
	var firsts []*tableRead
	for i := range reads {
		if r := &reads[i]; r.needsIndex() && (i == 0 || r.table != reads[i-1].table) {
			announce(r.file, r.table.layout.index)
			firsts = append(firsts, r)
		}
	}
	if len(firsts) == 0 {
		return
	}
	o.run(len(firsts), func(i int) {
		r := firsts[i]
		r.index, r.err = r.table.readIndex(r.file)
	})
	for i := range reads {
		if r := &reads[i]; r.needsIndex() {
			r.index, r.err = reads[i-1].index, reads[i-1].err
		}
	}
}

func (r *tableRead) needsIndex() bool { return r.index == nil && r.err == nil }

func (r *tableRead) announceBlock() {
	if r.err != nil || r.isAnnounced {
		return
	}
	r.isAnnounced = true
	if block := r.index.search(r.entry.Key); block < r.index.blocks() {
		announce(r.file, r.index.handle(block))
	}
}

// announce asks the operating system to start reading a block. That's only a hint, so errors are left to the read.
func announce(file vfs.File, at sstblock.Handle) {
	_ = file.Prefetch(int64(at.Offset), int64(at.Length+sstblock.TrailerLen))
}
