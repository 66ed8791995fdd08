package store

import (
	"time"

	"golang.org/x/sync/errgroup"
)

const (
	// overlappingReads is how many reads of one lookup may wait for the disk at the same time.
	overlappingReads = 32
	// Reading a block, or loading a table, only takes this long if it waits for the disk.
	slowRead = 80 * time.Microsecond
	slowLoad = time.Millisecond
)

// overlap calls read with 0 to n-1, and waits for the calls. It makes them one after the other, which is
// cheapest while the operating system has the data in memory. After two slow calls, it makes the others
// concurrently.
//
//nolint:forbidigo // the clock only decides which goroutine reads
func overlap(n int, slow time.Duration, read func(i int)) {
	done := 0
	// One slow call may only mean that another thread had the CPU.
	for slowCalls := 0; done < n && slowCalls < 2; done++ {
		began := time.Now()
		read(done)
		if time.Since(began) >= slow {
			slowCalls++
		}
	}
	if done == n {
		return
	}
	var reads errgroup.Group
	reads.SetLimit(overlappingReads)
	for i := done; i < n; i++ {
		reads.Go(func() error {
			read(i)
			return nil
		})
	}
	_ = reads.Wait() // no call returns an error
}
