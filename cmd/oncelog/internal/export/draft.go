package export

import (
	"bufio"
	"errors"
	"sync"

	"github.com/klauspost/compress/gzip"
)

// chunkBytes is how much text is collected before it's compressed, and how much is written at a time.
const chunkBytes = 256 << 10

// draft is a file that is being written. It compresses one chunk of lines in the background while the
// caller fills the next, so that reading and compressing use a core each.
type draft struct {
	File
	// size is the number of bytes before compression.
	size uint64
	dir  directory
	// filling collects the next lines.
	filling []byte

	// compressing runs at most one goroutine, which owns the fields below until it ends.
	compressing sync.WaitGroup
	full        []byte
	gzip        *gzip.Writer
	buffer      *bufio.Writer
	out         file
	err         error
}

// newDraft creates the draft of the file that begins at a position.
func newDraft(dir directory, first uint64) (*draft, error) {
	out, err := dir.Create(draftName(first))
	if err != nil {
		return nil, err
	}
	buffer := bufio.NewWriterSize(out, chunkBytes)
	return &draft{
		File: File{Name: fileName(first), First: first},
		dir:  dir, gzip: gzip.NewWriter(buffer), buffer: buffer, out: out,
	}, nil
}

// add appends the line of the event at a position.
func (d *draft) add(id uint64, line []byte) error {
	d.LastEvent = id
	d.Events++
	d.size += uint64(len(line))
	d.filling = append(d.filling, line...)
	if len(d.filling) < chunkBytes {
		return nil
	}
	return d.compress()
}

// compress waits for the previous chunk and returns its error, or starts to compress the next.
func (d *draft) compress() error {
	if err := d.wait(); err != nil {
		return err
	}
	d.full, d.filling = d.filling, d.full[:0]
	d.compressing.Go(func() { _, d.err = d.gzip.Write(d.full) })
	return nil
}

// wait waits until the full chunk is compressed, and returns the error of that.
func (d *draft) wait() error {
	d.compressing.Wait()
	return d.err
}

// finish completes the draft, and writes it to disk.
func (d *draft) finish() error {
	// The directory needs a sync too. If the state that commits the draft reached the disk before the
	// draft's name, a power failure would make the file look as if it had been moved away.
	for _, step := range []func() error{
		d.compress, d.wait, d.gzip.Close, d.buffer.Flush, d.out.Sync, d.close, d.dir.Sync,
	} {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

func (d *draft) close() error {
	out := d.out
	d.out = nil
	if out == nil {
		return nil
	}
	return out.Close()
}

// discard deletes a draft that isn't committed, which frees its space on a full disk.
func (d *draft) discard() {
	_ = errors.Join(d.wait(), d.close(), d.dir.Remove(draftName(d.First))) // if this fails, the next run deletes it
}
