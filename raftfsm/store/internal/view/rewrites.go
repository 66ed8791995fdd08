package view

import (
	"context"
	"sync/atomic"
)

// SearchTurns is how many long searches can run at the same time.
const SearchTurns = 2

// Rewrites keeps searches of the time index apart from the work that replaces its entries. If the two overlapped, a
// search could miss an event, or find it twice.
//
// A long search takes a turn, and retention takes all turns while it rewrites blocks. A short search runs without a
// turn, and starts over if it notices a rewrite.
type Rewrites struct {
	turns chan struct{}
	// ended counts the rewrites. isActive is set during one.
	ended    atomic.Uint64
	isActive atomic.Bool
}

// NewRewrites returns the rewrites of a store that has just been opened.
func NewRewrites() *Rewrites { return &Rewrites{turns: make(chan struct{}, SearchTurns)} }

// Count returns how often entries were replaced.
func (w *Rewrites) Count() uint64 { return w.ended.Load() }

// AnySince reports whether entries may have been replaced since [Rewrites.Count] returned count.
func (w *Rewrites) AnySince(count uint64) bool { return w.isActive.Load() || count != w.ended.Load() }

// AwaitTurn takes a turn, unless ctx ends first. The caller must then call [Rewrites.EndTurn].
func (w *Rewrites) AwaitTurn(ctx context.Context) error {
	select {
	case w.turns <- struct{}{}:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// EndTurn gives a turn back.
func (w *Rewrites) EndTurn() { <-w.turns }

// TurnsTaken returns how many turns are taken.
func (w *Rewrites) TurnsTaken() int { return len(w.turns) }

// Begin waits until no search has a turn, and keeps searches from getting one until end is called.
func (w *Rewrites) Begin(ctx context.Context) (end func(), err error) {
	taken := 0
	release := func() {
		for range taken {
			w.EndTurn()
		}
	}
	for ; taken < SearchTurns; taken++ {
		if err := w.AwaitTurn(ctx); err != nil {
			release()
			return nil, err
		}
	}
	w.isActive.Store(true)
	return func() {
		w.ended.Add(1) // first, so that a search sees at least one of the two
		w.isActive.Store(false)
		release()
	}, nil
}

// NoteSnapshot counts a snapshot as a rewrite, because each node rewrites its blocks at its own pace.
func (w *Rewrites) NoteSnapshot() { w.ended.Add(1) }
