package publish

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/eventfile"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/httpapi/wire"
)

func TestMain(m *testing.M) { clitest.Main(m) }

// testLog stores events in memory. It doesn't respond before the time from.
type testLog struct {
	from   time.Time
	events []oncelog.Event

	meters    []oncelog.MeterStatus
	metersErr error
	// lookupErr is the result of looking for any key.
	lookupErr error
}

// EventByKey implements batchPublisher.
func (l *testLog) EventByKey(context.Context, oncelog.Key) (oncelog.Record, error) {
	return oncelog.Record{}, l.lookupErr
}

// Meters implements batchPublisher.
func (l *testLog) Meters(context.Context, oncelog.Consistency) ([]oncelog.MeterStatus, error) {
	return l.meters, l.metersErr
}

// Close implements batchPublisher.
func (*testLog) Close() {}

// PublishBatch implements batchPublisher.
func (l *testLog) PublishBatch(ctx context.Context, events []oncelog.Event) ([]oncelog.Receipt, error) {
	select {
	case <-ctx.Done():
		return nil, errors.Join(oncelog.ErrOutcomeUnknown, ctx.Err())
	case <-time.After(time.Until(l.from)):
	}
	l.events = append(l.events, events...)
	receipts := make([]oncelog.Receipt, len(events))
	for i := range events {
		receipts[i] = oncelog.Receipt{Key: events[i].Key(), Status: oncelog.Stored, ID: uint64(len(l.events))}
	}
	return receipts, nil
}

// publishTo returns a publication to a log.
func publishTo(log *testLog, said *clitest.Buffer) *publication {
	c := &console.Console{Out: io.Discard, Err: said}
	o := publishOptions{ClientOptions: cli.ClientOptions{Timeout: 10 * time.Second}}
	return &publication{Console: c, publishOptions: o, rows: newReceiptRows(c, cli.OutputTable), log: log}
}

func TestPublishWaitsForTheNodes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var said clitest.Buffer
		log := &testLog{from: time.Now().Add(time.Hour)}
		p := publishTo(log, &said)
		require.NoError(t, p.run(t.Context(), t.Context(), eventfile.NewBatches(strings.NewReader(strings.Repeat(clitest.OneEvent, 1500)), eventfile.Options{})))
		require.Len(t, log.events, 1500)
		require.Regexp(t, `^waiting for a response from http://127.0.0.1:8080; to stop, press Ctrl-C
still waiting: outcome unknown(?s:.*)
the nodes respond again
stored 1,500, duplicates 0, conflicts 0
$`, said.String())

		log.from = time.Now().Add(time.Hour)
		p.hasTimeout = true
		begin := time.Now()
		err := p.run(t.Context(), t.Context(), eventfile.NewBatches(strings.NewReader(clitest.OneEvent+"\n"+clitest.OneEvent), eventfile.Options{}))
		require.ErrorContains(t, err, "lines 1 to 2 may be stored or not, and nothing after that is")
		require.Equal(t, 10*time.Second, time.Since(begin).Round(time.Second))
	})
}

// Ctrl-C stops a whole pipeline. Everything that the program before publish has written by then, or
// writes as it ends, is stored.
func TestAnInterruptPublishesTheRest(t *testing.T) {
	t.Parallel()
	for _, ends := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			ctx, interrupt := context.WithCancel(t.Context())
			r, w := io.Pipe()
			go func() {
				_, _ = io.WriteString(w, clitest.OneEvent+"\n")
				interrupt()
				time.Sleep(time.Second / 2)
				_, _ = io.WriteString(w, clitest.OneEvent+"\n"+clitest.OneEvent[:20])
				if ends {
					_, _ = io.WriteString(w, clitest.OneEvent[20:])
					_ = w.Close()
				}
			}()
			var said clitest.Buffer
			log := new(testLog)
			reading, stop := outlast(ctx, time.Second)
			defer stop()
			err := publishTo(log, &said).run(ctx, reading, eventfile.NewBatches(r, eventfile.Options{}))
			if ends {
				require.NoError(t, err)
				require.Len(t, log.events, 3)
				return
			}
			require.EqualError(t, err, "stopped after the event on line 2: later ones are not published")
			require.Len(t, log.events, 2)
			require.NoError(t, w.Close())
		})
	}
}

func TestAnInterruptEndsTheWait(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, interrupt := context.WithCancel(t.Context())
		begin := time.Now()
		time.AfterFunc(time.Minute, interrupt)
		var said clitest.Buffer
		err := publishTo(&testLog{from: begin.Add(time.Hour)}, &said).run(ctx, ctx, eventfile.NewBatches(strings.NewReader(clitest.OneEvent), eventfile.Options{}))
		require.ErrorContains(t, err, "line 1 may be stored or not, and nothing after that is; publish everything again")
		require.Equal(t, time.Minute, time.Since(begin))
	})
}

// lossyLog stores the events of the first attempt, but its response is lost. Later attempts fail.
type lossyLog struct {
	testLog
	later func(context.Context) error
}

// PublishBatch implements batchPublisher.
func (l *lossyLog) PublishBatch(ctx context.Context, events []oncelog.Event) ([]oncelog.Receipt, error) {
	if len(l.events) > 0 {
		return nil, l.later(ctx)
	}
	l.events = events
	<-ctx.Done()
	return nil, errors.Join(oncelog.ErrOutcomeUnknown, ctx.Err())
}

// However the last attempt fails, an earlier one may have stored the events.
func TestAFailureAfterALostResponse(t *testing.T) {
	t.Parallel()
	for name, later := range map[string]func(context.Context) error{
		"refused token": func(context.Context) error { return &wire.Problem{Status: http.StatusUnauthorized} },
		"interrupt": func(ctx context.Context) error {
			<-ctx.Done()
			return oncelog.ErrNotApplied
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				ctx, interrupt := context.WithCancel(t.Context())
				defer time.AfterFunc(time.Minute, interrupt).Stop()
				p := publishTo(nil, new(clitest.Buffer))
				p.log = &lossyLog{later: later}
				err := p.run(ctx, ctx, eventfile.NewBatches(strings.NewReader(clitest.OneEvent), eventfile.Options{}))
				require.ErrorContains(t, err, "line 1 may be stored or not, and nothing after that is; publish everything again, which stores no event twice")
				require.ErrorContains(t, err, "; the last attempt failed: ")
			})
		})
	}
}

// The first events of a pipeline are published even if Ctrl-C comes before them, so the nodes are
// still checked.
func TestAnInterruptBeforeTheFirstRequest(t *testing.T) {
	t.Parallel()
	ctx, interrupt := context.WithCancel(t.Context())
	interrupt()
	p := publishTo(nil, new(clitest.Buffer))
	p.Targets.List = []string{"http://127.0.0.1:1"}
	_, err := p.connect(ctx)
	require.ErrorAs(t, err, new(*client.NotListeningError))
}

// With --keep-going, the command would otherwise skip these events.
func TestEventsThatMustWaitAreNotInvalid(t *testing.T) {
	t.Parallel()
	tooSoon := &wire.Problem{Status: http.StatusTooManyRequests, Errors: []oncelog.FieldError{{Pointer: "/0"}}}
	require.Empty(t, new(publication).rejectedEvents(tooSoon, eventfile.Batch{Events: make([]oncelog.Event, 2)}))
}
