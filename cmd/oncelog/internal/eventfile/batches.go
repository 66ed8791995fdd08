package eventfile

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"golang.org/x/text/encoding"

	"github.com/oncelog/oncelog"
)

// Batch has events for one request.
type Batch struct {
	Events []oncelog.Event
	// Lines has the first line of each event in the input.
	Lines []int
	// Skipped has the invalid lines among the events, with [Options.KeepGoing]. A batch may have
	// nothing else.
	Skipped []*LineError
	// Warnings describe events that are valid, but probably not what their author meant. Each kind of
	// warning appears once per input. A batch that comes with an error can have warnings too.
	Warnings []string
	// LacksTime is set if a line of a log file has no usable [Payloads.Time], and so has the current time.
	LacksTime bool
	// whole is set if the events are an array, which is published as a whole or not at all.
	whole bool
}

func single(event oncelog.Event, line int) Batch {
	return Batch{Events: []oncelog.Event{event}, Lines: []int{line}}
}

func (b *Batch) len() int { return len(b.Events) + len(b.Skipped) }

func (b *Batch) add(other Batch) {
	b.Events = append(b.Events, other.Events...)
	b.Lines = append(b.Lines, other.Lines...)
	b.Skipped = append(b.Skipped, other.Skipped...)
	b.Warnings = append(b.Warnings, other.Warnings...)
	b.LacksTime = b.LacksTime || other.LacksTime
}

// takeFirst removes the first event and returns it.
func (b *Batch) takeFirst() Batch {
	first := single(b.Events[0], b.Lines[0])
	b.Events[0] = oncelog.Event{} // so that its memory can be freed
	b.Events = b.Events[1:]
	b.Lines = b.Lines[1:]
	return first
}

// Options describe how to read a text.
type Options struct {
	// Payloads is set if the text contains only payloads.
	Payloads *Payloads
	// DateOrder applies to tables, and to [Payloads.Time].
	DateOrder DateOrder
	// Encoding applies to a text without a byte order mark. If it's nil, the text is in UTF-8.
	Encoding encoding.Encoding
	// KeepGoing skips invalid lines where possible, instead of ending at the first one.
	KeepGoing bool
	// Unbatched returns each event immediately, for a person who types them.
	Unbatched bool
}

// Batches reads events from a text and groups them into requests.
type Batches struct {
	source  io.Reader
	options Options
	input   eventReader // reads source, and is set once its first bytes are available
	// warnings are what input has noticed since the last value.
	warnings warnings
	// most is how many single events go into one request. pause is how long the first of them waits
	// for others.
	most  int
	pause time.Duration
	// read has the contents of the text, in order.
	read chan value
	// pending is an array or an error that follows single events. Next returns the single events
	// first.
	pending *value
}

// maxBatchBytes is the size of the payloads that completes a request. A node accepts bodies of up
// to 32 MiB.
const maxBatchBytes = 4 << 20

// value is one event, an array of them, or an error.
type value struct {
	Batch
	err error
}

// NewBatches returns the batches of a text. They arrive while [Batches.Run] is running.
func NewBatches(source io.Reader, o Options) *Batches {
	b := &Batches{source: source, options: o, most: 1000, pause: 100 * time.Millisecond, read: make(chan value)}
	if o.Unbatched {
		b.most = 1
	}
	return b
}

// Run reads the text until its end, an error, or the end of ctx. While it waits for more of the
// text, Next can return what has been read.
func (b *Batches) Run(ctx context.Context) {
	for {
		var v value
		v.Batch, v.err = b.value()
		select {
		case b.read <- v:
		case <-ctx.Done():
			return
		}
		if v.err != nil {
			return
		}
	}
}

// Next returns the events for the next request: the events of an array, or single events. It
// returns io.EOF at the end of the text. After the end of ctx, it returns the events that were read
// before, and then an error.
func (b *Batches) Next(ctx context.Context) (singles Batch, err error) {
	if v := b.pending; v != nil {
		b.pending = nil
		return v.Batch, v.err
	}
	var due <-chan time.Time
	for size := 0; singles.len() < b.most && size < maxBatchBytes; {
		select {
		case v := <-b.read:
			switch {
			case singles.len() == 0 && (v.whole || v.err != nil):
				return v.Batch, v.err
			case v.whole || v.err != nil:
				b.pending = &v
				return singles, nil
			case due == nil:
				due = time.After(b.pause)
			}
			singles.add(v.Batch)
			for i := range v.Events {
				size += len(v.Events[i].Payload)
			}
		case <-due:
			return singles, nil
		case <-ctx.Done():
			if singles.len() > 0 {
				return singles, nil
			}
			return Batch{}, ctx.Err()
		}
	}
	return singles, nil
}

// value reads one event, an array of events, or a line to skip.
func (b *Batches) value() (v Batch, err error) {
	if b.input == nil {
		dates := newDates(b.source, b.options, &b.warnings)
		if b.input, err = open(b.source, b.options, &b.warnings, dates.parse); err != nil {
			return Batch{}, err
		}
	}
	v, err = b.input.read()
	invalid, ok := errors.AsType[*LineError](err)
	if ok && errors.As(err, new(orderError)) {
		invalid.Skippable = false
	}
	if ok && invalid.Skippable && b.options.KeepGoing {
		v, err = Batch{Skipped: []*LineError{invalid}}, nil
	}
	v.Warnings = b.warnings.take()
	return v, err
}

// IsTable reports whether the text is a table of payloads. Call it only after Next has returned events.
func (b *Batches) IsTable() bool {
	_, isCSV := b.input.(*csvReader)
	return isCSV && b.options.Payloads != nil
}

// warnings collects the warnings about an input. People ignore a warning that repeats for each line, so
// it keeps only the first about each subject.
type warnings struct {
	subjects map[string]bool
	pending  []string
}

func (w *warnings) has(subject string) bool { return w.subjects[subject] }

func (w *warnings) add(subject, format string, args ...any) {
	if w.has(subject) {
		return
	}
	if w.subjects == nil {
		w.subjects = make(map[string]bool)
	}
	w.subjects[subject] = true
	w.pending = append(w.pending, fmt.Sprintf(format, args...))
}

// say adds a warning that is its own subject.
func (w *warnings) say(format string, args ...any) {
	w.add(fmt.Sprintf(format, args...), format, args...)
}

// take returns the warnings that are new since the last call.
func (w *warnings) take() []string {
	taken := w.pending
	w.pending = nil
	return taken
}
