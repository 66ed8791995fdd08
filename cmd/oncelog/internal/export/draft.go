package export

import (
	"bufio"
	"errors"
	"sync"
	"time"
)

// chunkBytes is how much text is collected before it's compressed, and how much is written at a time.
const chunkBytes = 256 << 10

// draft is a file that is being written. It compresses one chunk of events in the background while the
// caller fills the next, so that reading and compressing use a core each.
type draft struct {
	File
	// size is the number of bytes before compression.
	size uint64
	// begun is when the first event was stored.
	begun time.Time
	dir   directory
	// filling collects the next events.
	filling []byte

	// compressing runs at most one goroutine, which owns the fields below until it ends.
	compressing sync.WaitGroup
	full        []byte
	encoder     encoder
	buffer      *bufio.Writer
	out         file
	err         error
}

// newDraft creates the draft of the next file, whose first event was stored at a time.
func (e *exporter) newDraft(begun time.Time) (*draft, error) {
	first := e.state.nextFile()
	out, err := e.dir.Create(draftName(first))
	if err != nil {
		return nil, err
	}
	d := &draft{
		File:  File{Name: e.Format.fileName(first, begun), First: first},
		begun: begun, dir: e.dir, buffer: bufio.NewWriterSize(out, chunkBytes), out: out,
	}
	if d.encoder, err = e.Format.newEncoder(d.buffer, e.Columns); err != nil {
		d.discard()
		return nil, err
	}
	return d, nil
}

// add appends the event at a position, in the form that the encoder accepts.
func (d *draft) add(id uint64, event []byte) error {
	d.LastEvent = id
	d.Events++
	d.size += uint64(len(event))
	d.filling = append(d.filling, event...)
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
	d.compressing.Go(func() { _, d.err = d.encoder.Write(d.full) })
	return nil
}

// wait waits until the full chunk is compressed, and returns the error of that.
func (d *draft) wait() error {
	d.compressing.Wait()
	return d.err
}

// finish completes the draft, and writes it to disk.
func (d *draft) finish() error {
	for _, step := range []func() error{
		d.compress, d.wait, d.encoder.Close, d.buffer.Flush, d.out.Sync, d.close,
	} {
		if err := step(); err != nil {
			return err
		}
	}
	d.Columns = d.encoder.Tallies()
	// The directory needs a sync too. If the state that commits the draft reached the disk before the
	// draft's name, a power failure would make the file look as if it had been moved away.
	return d.dir.Sync(top)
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
