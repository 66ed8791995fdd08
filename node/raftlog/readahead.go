package raftlog

import (
	"context"
	"io"
	"os"
)

// longFile is a size that only the file of a log with kept entries exceeds.
const longFile = 160 << 20

// ReadAhead brings a long log into the system's cache. Call it before all its entries are read or dropped.
// They may be hours old, and bbolt would fetch one page at a time, which is many times slower.
func (l *Log) ReadAhead(ctx context.Context) {
	if l.FileSize() < longFile {
		return
	}
	// This is only about speed, so errors are left to the real reads.
	f, err := os.Open(l.path)
	if err != nil {
		return
	}
	defer func() { _ = f.Close() }()
	for buffer := make([]byte, 1<<20); ctx.Err() == nil; {
		if _, err := io.ReadFull(f, buffer); err != nil {
			return
		}
	}
}
