package dedup

import (
	"time"

	"golang.org/x/sync/errgroup"
)

const (
	// OverlappingReads is how many reads of one lookup may wait for the disk at the same time. The next round
	// may already be announced.
	OverlappingReads = 64
	// Reading a block, or loading a table, only takes this long if it waits for the disk.
	slowRead = 500 * time.Microsecond
)

// overlapper makes reads one after the other, which is cheapest while the operating system has the data in
// memory. Once the disk has proved slow, it makes them concurrently.
type overlapper struct {
	slowReads int
}

// run calls read with 0 to n-1, and waits for the calls.
//
//nolint:forbidigo // the clock only decides which goroutine reads
func (o *overlapper) run(n int, read func(i int)) {
	done := 0
	// One slow read may only mean that another thread had the CPU.
	for ; done < n && o.slowReads < 2; done++ {
		began := time.Now()
		read(done)
		if time.Since(began) >= slowRead {
			o.slowReads++
		}
	}
	if done == n {
		return
	}
	var reads errgroup.Group
	reads.SetLimit(OverlappingReads)
	for i := done; i < n; i++ {
		reads.Go(func() error {
			read(i)
			return nil
		})
	}
	_ = reads.Wait() // no call returns an error
}
