package durable

import (
	"os"
	"syscall"
)

// Lock waits for the exclusive lock of a file. The lock ends with the process at the latest.
func Lock(f *os.File) error { return syscall.Flock(int(f.Fd()), syscall.LOCK_EX) }

// TryLock is like [Lock], but returns [syscall.EWOULDBLOCK] instead of waiting.
func TryLock(f *os.File) error { return syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) }

// Unlock unlocks a file that is about to be closed. Closing isn't enough: a child process that another goroutine has
// just forked shares the open file, and would keep the lock until it starts its program.
func Unlock(f *os.File) {
	_ = syscall.Flock(int(f.Fd()), syscall.LOCK_UN) // if this fails, the lock still ends with the file
}

// Release unlocks a file and closes it.
func Release(f *os.File) error {
	Unlock(f)
	return f.Close()
}
