package eventfile

import (
	"context"
	"errors"
	"io"
)

// FirstPass checks a whole file before any of its events is published.
type FirstPass struct {
	// Partial accepts an invalid line that ends the input, so that the events before it can be published.
	Partial bool
	// Progress is called with the number of events so far.
	Progress func(events int)
	// Warnings is set by Check. The second pass doesn't repeat them.
	Warnings []string
}

// Check reads a file, and returns its doubts as a [*DoubtError], joined with its first invalid line. It prepares o for
// the second pass, which must read the same bytes. If ctx ends, Check returns its error.
func (f *FirstPass) Check(ctx context.Context, file *io.SectionReader, o *Options) error {
	o.file = file
	b := NewBatches(o.reopen(), *o)
	b.dates.isSurvey = !b.dates.isPerLine
	err := f.readAll(ctx, b)
	if late, ok := errors.AsType[lateTimeError](err); ok {
		// The rows before it are invalid, which only shows now. So start over with that field.
		o.impliedTime = []Field{late.field}
		return f.Check(ctx, file, o)
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	err = f.judge(b, err)
	f.Warnings = b.findings.takeWarnings()
	o.isChecked = true
	o.seenDates, o.impliedTime, o.reported = b.dates.seen, b.dates.implied, b.findings.subjects
	return err
}

// reopen returns a new reader of the whole file.
func (o *Options) reopen() io.Reader { return io.NewSectionReader(o.file, 0, o.file.Size()) }

// judge returns the faults of an input that has been read until err, or to its end.
func (f *FirstPass) judge(b *Batches, err error) error {
	if err != nil && (!f.Partial || !errors.As(err, new(*LineError))) {
		return errors.Join(b.findings.finish(), err)
	}
	// Only the whole input shows these faults, and AsIs doesn't accept them.
	err = b.dates.orderFault()
	if log, ok := b.input.(*lineReader); ok && err == nil {
		err = errors.Join(log.ids.unusedError(), log.times.unusedError())
	}
	return errors.Join(err, b.findings.finish())
}

// readAll returns the error that ends the input early, or nil.
func (f *FirstPass) readAll(ctx context.Context, b *Batches) error {
	if err := b.open(); err != nil {
		return ignoreEOF(err)
	}
	// Programs write complete events, and the API's rules leave no doubt about them.
	if _, isJSON := b.input.(*jsonReader); isJSON && b.options.Payloads == nil {
		return nil
	}
	// Unless a flag names a field, only a log's first line can stop it.
	if log, ok := b.input.(*lineReader); ok && len(log.IDs)+len(log.Time) == 0 {
		_, err := b.readValue()
		return ignoreEOF(err)
	}
	for events := 0; ctx.Err() == nil; {
		v, err := b.readValue()
		if err != nil {
			return ignoreEOF(err)
		}
		events += v.len()
		f.Progress(events)
	}
	return nil
}

func ignoreEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}
