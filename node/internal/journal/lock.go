package journal

// diskLock is a mutex that may be held while waiting for a disk. It's a channel because a goroutine that waits for a
// [sync.Mutex] stops the clock of package synctest, and a simulated disk would then never finish.
type diskLock chan struct{}

func newDiskLock() diskLock { return make(diskLock, 1) }

// Lock waits until the lock is free, and takes it.
func (l diskLock) Lock() { l <- struct{}{} }

// Unlock frees the lock.
func (l diskLock) Unlock() { <-l }
