package node

import "sync/atomic"

// barrier blocks goroutines while it's shut. Unlike a mutex, it lets virtual time pass. The zero value is open.
type barrier struct {
	// opened is nil while the barrier is open. Otherwise, open closes the channel.
	opened atomic.Pointer[chan struct{}]
	// waiting counts the goroutines that are blocked.
	waiting atomic.Int64
}

func (b *barrier) shut() { b.opened.CompareAndSwap(nil, new(make(chan struct{}))) }

func (b *barrier) open() {
	if opened := b.opened.Swap(nil); opened != nil {
		close(*opened)
	}
}

// pass returns once the barrier is open.
func (b *barrier) pass() {
	opened := b.opened.Load()
	if opened == nil {
		return
	}
	b.waiting.Add(1)
	defer b.waiting.Add(-1)
	<-*opened
}
