// Package spool queues the bytes of a response that its client doesn't read yet.
//
// A queue keeps its newest bytes in memory, and the rest in a file without a name, which disappears with the process.
// What gets no room in a file stays in memory, compressed.
package spool

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"

	"github.com/klauspost/compress/flate"
	"golang.org/x/sync/semaphore"
)

// tailBytes is how much a queue keeps in memory, outside of any limit, after [Queue.Spill].
const tailBytes = 128 << 10

var (
	errNoDisk   = errors.New("there is no room for a temporary file")
	errNoMemory = errors.New("the memory for waiting results is used up")
)

// Limits is what all queues may use together.
type Limits struct {
	// Dir is where the files are, or "" for the system's directory for temporary files.
	Dir string
	// FreeBytes returns how many more bytes the disk can spare now.
	FreeBytes func() int64

	Files, FileBytes, MemoryBytes int64
}

// Space hands out the room within its limits.
type Space struct {
	limits                   Limits
	files, fileBytes, memory *semaphore.Weighted
}

// NewSpace returns an unused space.
func NewSpace(l Limits) *Space {
	return &Space{l, semaphore.NewWeighted(l.Files), semaphore.NewWeighted(l.FileBytes), semaphore.NewWeighted(l.MemoryBytes)}
}

// Queue passes bytes from a writer to a reader. The writer calls Put, Spill, Wait and Close. The reader calls
// Next and Discard.
type Queue struct {
	space *Space

	// mu guards the fields below, and changed announces each change.
	mu      sync.Mutex
	changed sync.Cond
	// The queue consists of parts, and then of tail.
	parts []part
	tail  []byte
	// file has size bytes, and may be nil.
	file   *os.File
	size   int64
	closed bool
}

// part is an earlier tail. It's compressed, or else at an offset in the file.
type part struct {
	length     int
	compressed []byte
	offset     int64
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

// Spill moves a long tail into the space. After an error, the tail is unchanged.
func (q *Queue) Spill() error {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.tail) <= tailBytes {
		return nil
	}
	p, noFile := q.writeTail()
	if noFile != nil {
		var err error
		if p, err = q.compressTail(); err != nil {
			return fmt.Errorf("%w, and %w", noFile, err)
		}
	}
	q.parts = append(q.parts, p)
	q.tail = q.tail[:0]
	return nil
}

func (q *Queue) writeTail() (part, error) {
	n := int64(len(q.tail))
	if n > q.space.limits.FreeBytes() {
		return part{}, errNoDisk
	}
	if err := q.openFile(); err != nil {
		return part{}, err
	}
	if !q.space.fileBytes.TryAcquire(n) {
		return part{}, errNoDisk
	}
	p := part{length: len(q.tail), offset: q.size}
	if _, err := q.file.WriteAt(q.tail, p.offset); err != nil {
		q.space.fileBytes.Release(n)
		return part{}, err
	}
	q.size += n
	return p, nil
}

func (q *Queue) compressTail() (part, error) {
	var compressed bytes.Buffer
	if err := flate.StatelessDeflate(&compressed, q.tail, true, nil); err != nil {
		return part{}, err
	}
	if !q.space.memory.TryAcquire(int64(compressed.Len())) {
		return part{}, errNoMemory
	}
	return part{length: len(q.tail), compressed: bytes.Clone(compressed.Bytes())}, nil // without the spare capacity
}

// Wait blocks while the tail is long.
func (q *Queue) Wait() {
	q.mu.Lock()
	defer q.mu.Unlock()
	for len(q.tail) > tailBytes {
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
	for len(q.parts) == 0 && len(q.tail) == 0 && !q.closed {
		q.free() // a stream may be idle for a long time
		q.changed.Wait()
	}
	if len(q.parts) > 0 {
		return q.takePart()
	}
	text := q.tail
	q.tail = nil
	q.changed.Broadcast()
	return text, nil
}

func (q *Queue) takePart() ([]byte, error) {
	p := q.parts[0]
	q.parts[0] = part{}
	q.parts = q.parts[1:]
	text := make([]byte, p.length)
	if p.compressed == nil {
		_, err := q.file.ReadAt(text, p.offset)
		return text, err
	}
	defer q.space.memory.Release(int64(len(p.compressed)))
	_, err := io.ReadFull(flate.NewReader(bytes.NewReader(p.compressed)), text)
	return text, err
}

// Discard closes the queue, and drops what it contains.
func (q *Queue) Discard() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.free()
	q.closed = true
	q.changed.Broadcast()
}

func (q *Queue) openFile() error {
	if q.file != nil {
		return nil
	}
	if !q.space.files.TryAcquire(1) {
		return errNoDisk
	}
	file, err := os.CreateTemp(q.space.limits.Dir, "results-*.tmp")
	if err != nil {
		q.space.files.Release(1)
		return err
	}
	q.file = file
	return os.Remove(file.Name())
}

// free empties the queue, and returns its room to the space.
func (q *Queue) free() {
	for _, p := range q.parts {
		q.space.memory.Release(int64(len(p.compressed)))
	}
	q.parts, q.tail = nil, nil
	if q.file == nil {
		return
	}
	_ = q.file.Close() // Nobody needs its contents anymore.
	q.space.files.Release(1)
	q.space.fileBytes.Release(q.size)
	q.file, q.size = nil, 0
}
