package eventfile

import (
	"context"
	"errors"
	"io"
	"maps"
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
	// Warnings explain how the input was read. Each kind of warning appears once per input. A batch that comes
	// with an error can have warnings too.
	Warnings []string
	// LacksTime is set if an event's timestamp isn't from its payload, although the input contains only payloads.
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
	// DateOrder and Zone apply to tables, and to [Payloads.Time]. Without a Zone, a time that has no offset is
	// doubtful, and in UTC.
	DateOrder DateOrder
	Zone      *time.Location
	// AsIs turns all doubts into warnings.
	AsIs bool
	// Encoding applies to a text without a byte order mark. If it's nil, the text is in UTF-8.
	Encoding encoding.Encoding
	// NoQuotes is set for a table in which a quote is an ordinary character.
	NoQuotes bool
	// KeepGoing skips invalid lines where possible, instead of ending at the first one.
	KeepGoing bool
	// Unbatched returns each event immediately, for a person who types them.
	Unbatched bool
	// IsGrowing, if set, reports whether someone is still writing the input. It's only called if the last line of a table
	// or a log file has no line break, and must always return the same result.
	IsGrowing func() bool

	// file is set for both passes over a file, and isChecked for the second one.
	file      *io.SectionReader
	isChecked bool
	// The remaining fields have what the [FirstPass] has found, and the subjects of its warnings.
	seenDates   evidence
	impliedTime []Field
	reported    map[string]bool
}

// Batches reads events from a text and groups them into requests.
type Batches struct {
	source   io.Reader
	options  Options
	input    eventReader // reads source, and is set once its first bytes are available
	findings findings
	dates    *dates
	// most is how many single events go into one request. pause is how long the first of them waits
	// for others.
	most  int
	pause time.Duration
	// awaitsTrend is set until the first request, if the order of the rows matters.
	awaitsTrend bool
	// read has the contents of the text, in order.
	read chan value
	// pending is an array or an error that follows single events. Next returns the single events
	// first.
	pending *value
}

// maxBatchBytes is the size of the payloads that completes a request. A node accepts bodies of up
// to 32 MiB.
const maxBatchBytes = 4 << 20

// trendPause is how long the first row of a pipe waits for the rows that show the table's order. A live source may take
// hours to write them.
const trendPause = 2 * time.Second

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
	b.findings = findings{asIs: o.AsIs, subjects: maps.Clone(o.reported)}
	b.dates = newDates(o, &b.findings)
	b.awaitsTrend = o.Payloads != nil && o.Payloads.Rows && !o.Payloads.AnyOrder && !o.AsIs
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
	pause := b.pause
	if b.awaitsTrend {
		pause = trendPause
		b.awaitsTrend = false
	}
	var due <-chan time.Time
	for size := 0; singles.len() < b.most && size < maxBatchBytes; {
		select {
		case v := <-b.read:
			switch doubts, isDoubt := errors.AsType[*DoubtError](v.err); {
			case isDoubt && doubts.isAboutAllRows:
				return Batch{Warnings: append(singles.Warnings, v.Warnings...)}, v.err
			case singles.len() == 0 && (v.whole || v.err != nil):
				return v.Batch, v.err
			case v.whole || v.err != nil:
				b.pending = &v
				return singles, nil
			case due == nil:
				due = time.After(pause)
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

// value is readValue for a pass that publishes. It stops before the first doubtful event.
func (b *Batches) value() (Batch, error) {
	v, err := b.readValue()
	if err != nil || b.findings.doubts.each != nil {
		if doubts := b.findings.finish(); doubts != nil {
			v, err = Batch{}, errors.Join(doubts, ignoreEOF(err))
		}
	}
	v.Warnings = b.findings.takeWarnings()
	return v, err
}

// open sets the input, unless that's already done.
func (b *Batches) open() (err error) {
	if b.input == nil {
		b.input, err = open(b.source, b.options, &b.findings, b.dates)
	}
	return err
}

// readValue reads one event, an array of events, or a line to skip.
func (b *Batches) readValue() (Batch, error) {
	if err := b.open(); err != nil {
		return Batch{}, err
	}
	v, err := b.input.read()
	invalid, ok := errors.AsType[*LineError](err)
	if !ok {
		if _, isLog := b.input.(*lineReader); !isLog {
			v.LacksTime = len(v.Events) > 0 && b.dates.areUnused()
		}
		return v, err
	}
	// Skipping would drop all of the input's dates, or all events in a wrapper.
	if errors.As(err, new(orderError)) || errors.As(err, new(lateTimeError)) ||
		errors.Is(err, errWrapper) && !b.options.AsIs && b.options.mayOnlyWrap() {
		invalid.Skippable = false
	}
	if invalid.Skippable && b.options.KeepGoing {
		return Batch{Skipped: []*LineError{invalid}}, nil
	}
	return Batch{}, err
}

// IsTable reports whether the text is a table of payloads. Call it only after Next has returned events.
func (b *Batches) IsTable() bool {
	_, isCSV := b.input.(*csvReader)
	return isCSV && b.options.Payloads != nil
}
