package export

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"

	"github.com/klauspost/compress/gzip"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/parquetfile"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// errEmptied describes a file from which someone has erased all rows.
var errEmptied = errors.New("has no events left")

// contents is a finished file that is read back.
type contents struct {
	finished
	compressed parquetfile.Content
}

func (c contents) corrupted(err error) error {
	return fmt.Errorf("%s is cut off or corrupted (%w)", c.name, err)
}

// unreadable is corrupted, with advice for a command that needs all files.
func (c contents) unreadable(err error) error {
	return fmt.Errorf("%w; replace it with an intact copy, or move it elsewhere", c.corrupted(err))
}

// records yields the events of JSON lines. Only its end shows that they are intact, because the checksum is there.
func (c contents) records() iter.Seq2[oncelog.Record, error] {
	return func(yield func(oncelog.Record, error) bool) {
		if err := c.readLines(func(_ []byte, r oncelog.Record) bool { return yield(r, nil) }); err != nil {
			yield(oncelog.Record{}, c.corrupted(err))
		}
	}
}

func (c contents) readLines(yield func(line []byte, r oncelog.Record) bool) error {
	text, err := gzip.NewReader(io.NewSectionReader(c.compressed, 0, c.compressed.Size()))
	if err != nil {
		return err
	}
	var decoder wire.Decoder
	for lines, next := bufio.NewReader(text), c.first; ; {
		line, err := lines.ReadBytes('\n')
		if errors.Is(err, io.EOF) && len(line) == 0 {
			return nil
		}
		if err != nil {
			return err
		}
		r, err := decoder.Record(line)
		switch {
		case err != nil:
			return err
		case r.ID < next:
			return errors.New("its events don't fit its name, or are out of order")
		case !yield(line, r):
			return nil
		}
		next = r.ID + 1
	}
}

// describe verifies the file, and returns its description and its last event.
func (c contents) describe() (f File, last oncelog.Record, _ error) {
	f = File{Name: c.name, First: c.first}
	columns, err := c.format().read(c, func(r oncelog.Record) {
		f.Events++
		if r.ID > last.ID { // an engine that rewrites a file may reorder its rows
			last = r
		}
	})
	switch {
	case err != nil:
		return f, last, c.corrupted(err)
	case f.Events == 0:
		return f, last, fmt.Errorf("%s %w", c.name, errEmptied)
	case last.ID < c.first:
		return f, last, c.corrupted(errors.New("its events don't fit its name"))
	}
	f.Last = last.ID
	f.LastEvent = last.ID
	for _, column := range columns {
		f.Columns = append(f.Columns, parquetfile.Tally{Column: column})
	}
	return f, last, nil
}

// errDiffers means that the log has another event than a file at some position.
var errDiffers = errors.New("the log has another event")

// compare compares the file's events through a position with the log's, and returns how many are equal. It
// ignores processed_at, which a replay changes, and the events that the log has erased or removed.
func (c contents) compare(ctx context.Context, log Log, through uint64) (equal int, _ error) {
	q := oncelog.Query{After: c.first - 1, Before: through + 1, Whole: through + 1}
	next, stop := iter.Pull2(c.records())
	defer stop()
	var exported oncelog.Record
	for stored, err := range log.Events(ctx, q, oncelog.Linearizable) {
		if err != nil {
			return 0, err
		}
		for exported.ID < stored.ID {
			var more bool
			exported, err, more = next()
			if !more {
				return equal, nil
			}
			if err != nil {
				return 0, err
			}
		}
		switch {
		case exported.ID > stored.ID:
		case stored.Key() == placeholder(stored.ID).Key(),
			stored.Key() == exported.Key() && stored.Timestamp.Equal(exported.Timestamp) &&
				stored.Source == exported.Source && bytes.Equal(stored.Payload, exported.Payload):
			equal++
		default:
			return 0, fmt.Errorf("%w at position %d than %s", errDiffers, stored.ID, c.name)
		}
	}
	return equal, nil
}
