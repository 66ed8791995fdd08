package publish

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/eventfile"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/internal/shellwords"
)

// publishInput publishes the events in a file or on standard input. If payloads is set, the input
// contains only payloads.
func publishInput(
	ctx context.Context, c *console.Console, o publishOptions, payloads *eventfile.Payloads, args []string,
) error {
	if o.Timeout <= 0 {
		return cli.Usagef("--timeout %s: must be more than 0", o.Timeout)
	}
	p := &publication{Console: c, publishOptions: o, rows: newReceiptRows(c, o.Output), isCopy: o.asIs && payloads == nil}
	p.progress = console.NewProgressLine(c, o.Output == cli.OutputJSON)
	how, err := o.readOptions(payloads)
	if err != nil {
		return err
	}
	if len(args) == 1 && args[0] != "-" {
		f, err := os.Open(args[0])
		if err != nil && strings.HasPrefix(args[0], "{") {
			if payloads != nil {
				return cli.Usagef("%s needs a file, or - for standard input; for a single payload, use --event-id", o.payloadsFlag())
			}
			return cli.Usagef("an event needs its topic too: --topic TOPIC %s; "+
				"for a complete event, use a file or standard input", shellwords.Quote(args[0]))
		}
		if err != nil {
			return err
		}
		defer func() { _ = f.Close() }()
		checked, err := p.checkFile(ctx, f, &how)
		if err != nil {
			return err
		}
		return p.run(ctx, ctx, eventfile.NewBatches(checked, how))
	}
	checked, err := p.checkFile(ctx, c.In, &how)
	if err != nil {
		return err
	}
	keys, ok := c.Keyboard(ctx)
	if !ok {
		reading, stop := outlast(ctx, time.Second)
		defer stop()
		return p.run(ctx, reading, eventfile.NewBatches(checked, how))
	}
	c.Say("reading events, end with Ctrl-D")
	how.Unbatched = true
	p.typed = true
	return p.run(ctx, ctx, eventfile.NewBatches(keys, how))
}

// outlast returns a context that ends some time after ctx. Ctrl-C stops all programs of a pipeline
// at the same time, and the events that the other programs still write must not get lost.
func outlast(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	later, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(d, cancel) })
	return later, func() {
		stop()
		cancel()
	}
}

// publication publishes the events of an input.
type publication struct {
	*console.Console
	publishOptions
	// log is nil until there is something to publish.
	log  batchPublisher
	rows *cli.Rows
	tally
	rewrites eventfile.Rewrites
	progress console.ProgressLine
	// isCopy is set for complete events with --as-is, such as a file that was saved from a log.
	isCopy bool
	// typed is set if a person types the events.
	typed bool
	// isTable is set if the input is a table of payloads.
	isTable bool
	// restamp is the warning about keys that expire, until it has been printed.
	restamp string
	// last is the line on which the last published event begins.
	last int
	// noticeTopics has each meter's topic for notices. It's nil until the input has a notice. leftOut counts the notices
	// that weren't published, and awaited has the first [maxAwaited] of them.
	noticeTopics map[string]string
	leftOut      console.Number
	awaited      []savedNotice
	// missing has those that the meters haven't stored again, and unchecked why some weren't looked up.
	missing   []savedNotice
	unchecked error
}

// say overrides the method of the console, to clear the progress line first.
func (p *publication) say(format string, args ...any) {
	p.progress.Clear()
	p.Console.Say(format, args...)
}

func (p *publication) warn(warnings []string) {
	for _, warning := range warnings {
		p.say("warning: %s", warning)
	}
}

type batchPublisher interface {
	PublishBatch(ctx context.Context, events []oncelog.Event) ([]oncelog.Receipt, error)
	Meters(ctx context.Context, c oncelog.Consistency) ([]oncelog.MeterStatus, error)
	EventByKey(ctx context.Context, key oncelog.Key) (oncelog.Record, error)
	Close()
}

// run publishes the events that can be read until the context reading ends, and reports how many
// were stored.
func (p *publication) run(ctx, reading context.Context, events *eventfile.Batches) error {
	reading, cancel := context.WithCancel(reading)
	defer cancel()
	go events.Run(reading)
	err := p.publishAll(ctx, reading, events)
	p.progress.Clear()
	p.rows.Flush()
	p.sayLeftOut()
	if warning := p.rewrites.Warning(); warning != "" {
		p.say("warning: %s", warning)
	}
	switch {
	case p.total() > 0 || p.skipped+p.tooOld > 0 || p.leftOut > 0:
		p.say("%s", &p.tally)
	case err == nil:
		p.say("the input is empty: nothing was published")
	}
	return errors.Join(err, p.skippedError(p.lines), p.tooOldError(), p.conflictError(p.Targets), p.refusalError())
}

func (p *publication) publishAll(ctx, reading context.Context, events *eventfile.Batches) error {
	defer func() {
		if p.log != nil {
			p.log.Close()
		}
	}()
	for {
		b, err := events.Next(reading)
		p.warn(b.Warnings)
		switch {
		case errors.Is(err, io.EOF):
			p.findMissingNotices(ctx)
			return nil
		case err != nil && reading.Err() != nil:
			return p.stopped()
		case errors.As(err, new(*eventfile.DoubtError)):
			return p.refuse(err)
		case err != nil:
			return p.withKeepGoing(err)
		}
		for _, invalid := range b.Skipped {
			p.skip(invalid)
		}
		p.isTable = events.IsTable()
		p.rewrites.HasTimestamps = !b.LacksTime
		if p.log == nil && len(b.Events) > 0 {
			if err := p.begin(ctx, events, &b.Events[0]); err != nil {
				return err
			}
		}
		if err := p.publish(ctx, b); err != nil {
			return err
		}
		if p.typed {
			p.rows.Flush()
			continue
		}
		p.progress.Show(p.total())
	}
}

// begin prepares the request with the first event of the input.
func (p *publication) begin(ctx context.Context, events *eventfile.Batches, first *oncelog.Event) error {
	log, err := p.connect(ctx)
	if err != nil {
		return err
	}
	p.log = log
	p.restamp = p.restampWarning(ctx, log)
	if !p.chainsRows {
		return nil
	}
	return p.checkHeader(ctx, log, events, first)
}

// publish publishes the events of a batch, and shows their receipts. With --keep-going, it leaves
// out the events that a node rejects.
func (p *publication) publish(ctx context.Context, b eventfile.Batch) (err error) {
	p.warnOfRestamping(&b)
	b, err = p.withoutNotices(ctx, b)
	if err != nil {
		return unpublished(b, err)
	}
	for len(b.Events) > 0 {
		receipts, err := p.send(ctx, b.Events)
		if err == nil {
			return p.record(b, receipts)
		}
		rejected := p.rejectedEvents(err, b)
		if len(rejected) == 0 {
			return unpublished(b, err)
		}
		var rest eventfile.Batch
		for i := range b.Events {
			switch {
			case rejected[i] == nil:
				rest.Events = append(rest.Events, b.Events[i])
				rest.Lines = append(rest.Lines, b.Lines[i])
			case p.keepGoing && errors.As(rejected[i], new(tooOldError)):
				p.addTooOld(rejected[i].Line)
			case p.keepGoing && p.maySkipInvalid():
				p.skip(rejected[i])
			default:
				return unpublished(b, p.withKeepGoing(rejected[i]))
			}
		}
		b = rest
	}
	return nil
}

// rejectedEvents returns the errors of the events that a node rejected, by their index in a batch.
// Only a node knows which topics the token allows, and whether there is room for another topic.
func (p *publication) rejectedEvents(err error, b eventfile.Batch) map[int]*eventfile.LineError {
	problem, ok := errors.AsType[*wire.Problem](err)
	// The events that a 429 names are valid, and only have to wait.
	if !ok || errors.Is(err, oncelog.ErrOutcomeUnknown) || problem.Status == http.StatusTooManyRequests {
		return nil
	}
	faults := make(map[int][]oncelog.FieldError)
	for _, field := range problem.Errors {
		index, name, _ := strings.Cut(strings.TrimPrefix(field.Pointer, "/"), "/")
		if i, err := strconv.Atoi(index); err == nil && i >= 0 && i < len(b.Events) {
			faults[i] = append(faults[i], oncelog.FieldError{Pointer: "/" + name, Detail: field.Detail, Code: field.Code})
		}
	}
	rejected := make(map[int]*eventfile.LineError)
	for i := range faults {
		rejected[i] = &eventfile.LineError{Line: b.Lines[i], Err: p.rejection(&b.Events[i], faults[i]), Skippable: true}
	}
	return rejected
}

// maxFaults is how many faults of one event a message names.
const maxFaults = 5

// rejection describes the faults that a node has found in an event.
func (p *publication) rejection(e *oncelog.Event, faults []oncelog.FieldError) error {
	var texts []string
	for _, f := range faults[:min(len(faults), maxFaults)] {
		texts = append(texts, f.Pointer+": "+f.Detail)
	}
	if advice := eventfile.TypeAdvice(e, faults); p.isTable && advice != "" {
		texts = append(texts, advice)
	}
	err := errors.New("the node rejects " + strings.Join(texts, "; "))
	if faults[0].Code == oncelog.FieldTooOld {
		return tooOldError{err}
	}
	return err
}

// tooOldError is the rejection of an event from before its topic's key horizon.
type tooOldError struct{ error }

// maySkipInvalid is false if correcting a skipped row would store all later rows again. A row that is only too old
// needs no correction.
func (o *publishOptions) maySkipInvalid() bool { return !o.chainsRows || o.anyOrder }

// skip reports an invalid line that --keep-going passes over.
func (p *publication) skip(invalid *eventfile.LineError) {
	p.skipped++
	p.say("skipped %v", invalid)
}

// withKeepGoing names --keep-going in an error, if the flag would get past it.
func (p *publication) withKeepGoing(err error) error {
	invalid, ok := errors.AsType[*eventfile.LineError](err)
	switch {
	case !ok || !invalid.Skippable || eventfile.HasBetterRemedy(err):
	case p.maySkipInvalid() || errors.As(err, new(tooOldError)):
		return fmt.Errorf("%w; to skip such lines, add --keep-going", err)
	case p.keepGoing:
		return fmt.Errorf("%w; --rows can't skip this row, because correcting it would store all later rows again", err)
	}
	return err
}

// connect returns a client that waits for nodes that are down. It fails if none of them listens
// now, because the addresses may be wrong. An interrupt doesn't end this check: what was read
// before it is still published.
func (p *publication) connect(ctx context.Context) (*client.Client, error) {
	if err := p.Targets.CheckRunning(context.WithoutCancel(ctx)); err != nil {
		return nil, err
	}
	if p.isCopy {
		return p.Targets.OpenLenient()
	}
	return p.Targets.Open()
}

const (
	// QuietWait is how long the nodes may take before the command reports that it waits for them.
	QuietWait = 3 * time.Second
	// maxFinish is how long a request may take in all if an interrupt comes before its response.
	maxFinish = 5 * time.Second
)

// send publishes the events of one request. Without --timeout, it waits for the nodes for as long
// as it takes.
func (p *publication) send(ctx context.Context, events []oncelog.Event) ([]oncelog.Receipt, error) {
	begun := time.Now()
	sending, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(maxFinish-time.Since(begun), cancel) })
	defer stop()
	notice := time.AfterFunc(QuietWait, func() {
		p.say("waiting for a response from %s; to stop, press Ctrl-C", strings.Join(p.Targets.Shown(), ", "))
	})
	defer notice.Stop()
	var unknown error // of an earlier attempt that may have stored the events
	for limit := p.Timeout; ; limit *= 2 {
		attempt, end := context.WithTimeout(sending, limit)
		receipts, err := p.log.PublishBatch(attempt, events)
		expired := attempt.Err() != nil
		end()
		if receipts != nil { // The tally reports conflicts and refusals.
			wasPending := notice.Stop()
			if !wasPending {
				p.say("the nodes respond again")
			}
			return receipts, nil
		}
		if errors.Is(err, oncelog.ErrOutcomeUnknown) {
			unknown = err
		} else if unknown != nil {
			err = fmt.Errorf("%w; the last attempt failed: %w", unknown, err)
		}
		// If an error comes before the time limit, waiting doesn't help.
		if !expired || p.hasTimeout || sending.Err() != nil {
			return nil, err
		}
		p.say("still waiting: %v", err)
	}
}

// maxShown is how many receipts a terminal shows.
const maxShown = 20

// record counts and shows the receipts of a request.
func (p *publication) record(b eventfile.Batch, receipts []oncelog.Receipt) error {
	for i := range receipts {
		p.last = b.Lines[i]
		p.add(&receipts[i], p.last)
		if p.anyOrder {
			p.rewrites.Add(&b.Events[i], p.last, receipts[i].Status)
		}
		if p.isLong() {
			if p.total() == maxShown+1 {
				p.rows.Flush()
				p.say("the first %d events; --output json shows all", maxShown)
			}
			continue
		}
		if err := p.rows.AddReceipt(&receipts[i]); err != nil {
			return err
		}
	}
	return nil
}

// isLong reports whether the terminal stops showing receipts, because nobody could read that many.
func (p *publication) isLong() bool {
	return p.Width != 0 && !p.typed && p.Output != cli.OutputJSON && p.total() > maxShown
}

// stopped returns the error for an interrupt before the end of the input.
func (p *publication) stopped() error {
	if p.last == 0 {
		return errors.New("stopped: nothing was published")
	}
	return fmt.Errorf("stopped after the event on line %d: later ones are not published", p.last)
}

// unpublished returns the error for a request that has failed.
func unpublished(b eventfile.Batch, err error) error {
	first, last := b.Lines[0], b.Lines[len(b.Lines)-1]
	if !errors.Is(err, oncelog.ErrOutcomeUnknown) {
		return fmt.Errorf("nothing from line %d on is published: %w", first, err)
	}
	place := fmt.Sprintf("line %d", first)
	if first != last {
		place = fmt.Sprintf("lines %d to %d", first, last)
	}
	return fmt.Errorf("%s may be stored or not, and nothing after that is; "+
		"publish everything again, which stores no event twice: %w", place, err)
}
