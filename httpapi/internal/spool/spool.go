// Package spool queues the bytes of a response that its client doesn't read yet.
//
// A queue keeps a little in memory, and the rest in a file without a name, which disappears with the process.
package spool

import (
	"errors"
	"os"
	"sync"

	"golang.org/x/sync/semaphore"
)

// memoryBytes is how much a queue keeps in memory after [Queue.Spill].
const memoryBytes = 128 << 10

var errFull = errors.New("other requests use all room for waiting results")

// Space is what the files of all queues may use together.
type Space struct {
	dir          string
	files, bytes *semaphore.Weighted
}

// NewSpace returns room in dir, or in the directory for temporary files if dir is "".
func NewSpace(dir string, files, bytes int64) *Space {
	return &Space{dir, semaphore.NewWeighted(files), semaphore.NewWeighted(bytes)}
}

// Queue passes bytes from a writer to a reader. The writer calls Put, Spill, Wait and Close. The reader calls
// Next and Discard.
type Queue struct {
	space *Space

	// mu guards the fields below, and changed announces each change.
	mu      sync.Mutex
	changed sync.Cond
	// The queue consists of the file's bytes from read to size, and then of tail. file may be nil.
	file       *os.File
	read, size int64
	tail       []byte
	closed     bool
}

// NewQueue returns an empty queue. Someone must call its Discard.
func (s *Space) NewQueue() *Queue {
	q := &Queue{space: s}
	q.changed.L = &q.mu
	return q
}

// Put adds a copy of p, and reports whether the queue is still open. To limit the memory, call Spill or Wait next.
func (q *Queue) Put(p []byte) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		return false
	}
	q.tail = append(q.tail, p...)
	q.changed.Broadcast()
	return true
}

// Spill moves the bytes in memory to the file, if there are too many. After an error, they remain in memory.
func (q *Queue) Spill() error {
	q.mu.Lock()
	defer q.mu.Unlock()
	n := int64(len(q.tail))
	if n <= memoryBytes {
		return nil
	}
	if err := q.openFile(); err != nil {
		return err
	}
	if !q.space.bytes.TryAcquire(n) {
		return errFull
	}
	if _, err := q.file.WriteAt(q.tail, q.size); err != nil {
		q.space.bytes.Release(n)
		return err
	}
	q.size += n
	q.tail = q.tail[:0]
	return nil
}

// Wait blocks while there are too many bytes in memory.
func (q *Queue) Wait() {
	q.mu.Lock()
	defer q.mu.Unlock()
	for len(q.tail) > memoryBytes {
		q.changed.Wait()
	}
}

// Close tells the reader that nothing follows.
func (q *Queue) Close() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.closed = true
	q.changed.Broadcast()
}

// Next waits for bytes, which then belong to the caller. It returns none once the queue is closed and empty.
func (q *Queue) Next() ([]byte, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for q.read == q.size && len(q.tail) == 0 && !q.closed {
		q.closeFile()
		q.tail = nil // a stream may be idle for a long time
		q.changed.Wait()
	}
	if q.read < q.size {
		part := make([]byte, min(q.size-q.read, memoryBytes))
		_, err := q.file.ReadAt(part, q.read)
		q.read += int64(len(part))
		return part, err
	}
	part := q.tail
	q.tail = nil
	q.changed.Broadcast()
	return part, nil
}

// Discard closes the queue, and drops what it contains.
func (q *Queue) Discard() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.closeFile()
	q.tail = nil
	q.closed = true
	q.changed.Broadcast()
}

func (q *Queue) openFile() error {
	if q.file != nil {
		return nil
	}
	if !q.space.files.TryAcquire(1) {
		return errFull
	}
	file, err := os.CreateTemp(q.space.dir, "results-*.tmp")
	if err != nil {
		q.space.files.Release(1)
		return err
	}
	q.file = file
	return os.Remove(file.Name())
}

func (q *Queue) closeFile() {
	if q.file == nil {
		return
	}
	_ = q.file.Close() // Nobody needs its contents anymore.
	q.space.files.Release(1)
	q.space.bytes.Release(q.size)
	q.file = nil
	q.read = 0
	q.size = 0
}
