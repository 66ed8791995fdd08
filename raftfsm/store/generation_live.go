package store

import "sync"

// liveGeneration lends the live generation to the code that uses the database.
type liveGeneration struct {
	// genMu guards gen. A borrower holds a read lock. Swap and Close take the write lock to replace gen.
	genMu sync.RWMutex
	// gen is nil after the store was closed. borrow then returns errClosed.
	gen       *generation
	errClosed error
}

// borrow returns the live generation, which stays live until giveBack. Don't keep it while a caller's code runs, such as
// the loop body of Events, because that code may call Swap.
func (l *liveGeneration) borrow() (*generation, error) {
	l.genMu.RLock()
	if l.gen == nil {
		l.genMu.RUnlock()
		return nil, l.errClosed
	}
	return l.gen, nil
}

func (l *liveGeneration) giveBack() { l.genMu.RUnlock() }

// retain is borrow for a read that may take long, and so must not block a Swap. The caller must drop the
// generation.
func (l *liveGeneration) retain() (*generation, error) {
	gen, err := l.borrow()
	if err != nil {
		return nil, err
	}
	defer l.giveBack()
	gen.refs.Add(1)
	return gen, nil
}

// setLive waits for all borrowers, replaces the live generation, and calls reset before anything can borrow the new one.
func (l *liveGeneration) setLive(next *generation, reset func()) (old *generation) {
	l.genMu.Lock()
	defer l.genMu.Unlock()
	old, l.gen = l.gen, next
	reset()
	return old
}
