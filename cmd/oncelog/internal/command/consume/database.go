package consume

import (
	"context"
	"errors"
	"strings"
	"sync"
	"time"

	"github.com/spf13/pflag"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/postgres"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/english"
	"github.com/oncelog/oncelog/internal/sleep"
	"github.com/oncelog/oncelog/internal/textfile"
)

// databaseOptions are the flags of consume that need a database.
type databaseOptions struct {
	table, sql  string
	allowNoRows bool
}

func (o *databaseOptions) declare(flags *pflag.FlagSet) {
	flags.StringVar(&o.table, "table", postgres.DefaultTable,
		"the table of events to keep in PostgreSQL, also as schema.table")
	flags.StringVar(&o.sql, "sql", "",
		"a statement to run in PostgreSQL once for each event, or @ and a file that contains it")
	flags.BoolVar(&o.allowNoRows, "allow-no-rows", false, "accept an UPDATE or DELETE in --sql that changes no row")
}

// database writes events into PostgreSQL.
type database struct {
	*console.Console
	// mu guards the fields below. The checkpoints have a goroutine of their own, because the worker's
	// goroutine waits for events.
	mu   sync.Mutex
	sink *postgres.Sink
	// waitsFor is the last reason that people were given for waiting, or "".
	waitsFor string
	// failedAt is when events last couldn't be written.
	failedAt time.Time
	// skipped is how many events were skipped since people were last told.
	skipped int
}

// newDatabase returns the database that the flags describe, or nil if they describe none.
func newDatabase(c *console.Console, o *consumeOptions, flags *pflag.FlagSet, consumer string) (*database, error) {
	if !postgres.IsURL(o.to) {
		for _, flag := range []string{"table", "sql", "allow-no-rows"} {
			if flags.Changed(flag) {
				return nil, cli.Usagef("--%s needs a database, such as --to postgres://app@db.example.com/shop", flag)
			}
		}
		return nil, nil
	}
	for _, flag := range []string{"secret-file", "format", "concurrency"} {
		if flags.Changed(flag) {
			return nil, cli.Usagef("--%s: leave it out, because it has no meaning for a database", flag)
		}
	}
	if o.sql != "" && flags.Changed("table") {
		return nil, cli.Usagef("give --table or --sql, not both")
	}
	if o.sql == "" && o.allowNoRows {
		return nil, cli.Usagef("--allow-no-rows needs --sql")
	}
	table, err := postgres.ParseTable(o.table)
	if err != nil {
		return nil, cli.Usagef("--table %q: %w", o.table, err)
	}
	if file, ok := strings.CutPrefix(o.sql, "@"); ok {
		text, err := textfile.Read(file)
		if err != nil {
			return nil, cli.Usagef("--sql: %w", err)
		}
		o.sql = strings.TrimSpace(string(text))
		if o.sql == "" {
			return nil, cli.Usagef("--sql: the file %s is empty", file)
		}
	}
	d := &database{Console: c}
	d.sink, err = postgres.New(postgres.Options{
		URL: o.to, Table: table, SQL: o.sql, AllowNoRows: o.allowNoRows,
		Consumer: consumer, Say: c.Say, Waiting: d.report,
	})
	if err != nil {
		return nil, cli.Usagef("%w", err)
	}
	return d, nil
}

// awayPause is the time between two attempts to connect.
const awayPause = time.Second

// open connects to the database. While the server is down, it waits, until ctx ends.
func (d *database) open(ctx context.Context) error {
	for {
		err := d.sink.Prepare(ctx)
		switch {
		case ctx.Err() != nil:
			return nil
		case err != nil && !postgres.MayPass(err):
			return err
		}
		d.report(err)
		if err == nil {
			return nil
		}
		sleep.For(ctx, awayPause)
	}
}

// close closes the connection, after all other calls have returned.
func (d *database) close() {
	d.saySkipped()
	d.sink.Close()
}

// report tells people why the worker waits for the database, whenever the reason changes. With nil,
// it tells them once that the worker continues.
func (d *database) report(err error) {
	switch {
	case errors.Is(err, postgres.ErrMoved): // The next checkpoint reports the change.
	case err == nil && d.waitsFor != "":
		d.Say("the database is available again")
		d.waitsFor = ""
	case err != nil && err.Error() != d.waitsFor:
		d.Say("waiting for the database: %v", err)
		d.waitsFor = err.Error()
	}
}

// saySkipped tells people about the events that were skipped since the last call.
func (d *database) saySkipped() {
	if d.skipped == 0 {
		return
	}
	why := "that the table already has"
	if d.sink.SQL != "" {
		why = "whose effect is already recorded in oncelog_effects"
	}
	d.Say("skipped %s %s", english.Count(d.skipped, "event"), why)
	d.skipped = 0
}

// writeClaims writes the events of each claim in one transaction, until ctx ends.
func (w *worker) writeClaims(ctx context.Context, log *client.Client, consumer *client.Consumer) error {
	defer w.keepCheckpoints(ctx, log, consumer)()
	for size := (claimSize{events: firstClaim}); ctx.Err() == nil; {
		limit := size.events
		for claim, err := range consumer.Claims(ctx, limit) {
			if err != nil {
				return err
			}
			begun := time.Now()
			result, err := w.writeClaim(ctx, claim)
			if result.Strained {
				size.shrink(len(claim.Events), time.Since(begun))
			} else if err == nil {
				size.adjust(len(claim.Events), time.Since(begun))
			}
			if size.events != limit {
				break
			}
		}
	}
	return nil
}

// claimSize is how many events a worker claims.
type claimSize struct {
	events int
	// growAfter is the earliest time at which claims may grow.
	growAfter time.Time
}

const (
	// firstClaim is how many events a worker claims at first.
	firstClaim = 16
	// sizeFactor is how much claims grow or shrink in one step.
	sizeFactor = 4
)

// adjust follows a transaction that has succeeded.
func (s *claimSize) adjust(events int, took time.Duration) {
	if next := nextSize(s.events, events, took); next < s.events || time.Now().After(s.growAfter) {
		s.events = next
	}
}

// shrink follows a transaction that may have been too large. The same size would soon fail again, so
// claims stay smaller for ten times the time that was lost. They keep a few events, because the sink
// compares events to find a bad one.
func (s *claimSize) shrink(events int, took time.Duration) {
	s.events = max(events/sizeFactor, firstClaim)
	s.growAfter = time.Now().Add(min(10*took, time.Minute))
}

// nextSize returns how many events to claim after a transaction. Large transactions are fast, but
// with a slow statement, they would hold their locks for minutes.
func nextSize(size, events int, took time.Duration) int {
	const quick = 2 * time.Second
	switch {
	case took < quick && events == size:
		return min(size*sizeFactor, oncelog.MaxClaimEvents)
	case took > quick*sizeFactor:
		return max(min(size, events)/sizeFactor, 1)
	}
	return size
}

// writeClaim writes the events of a claim, and ends the claim. If that isn't possible, it gives the
// events back, and returns the error that it has reported.
func (w *worker) writeClaim(ctx context.Context, claim *client.Claim) (postgres.Result, error) {
	w.underWay.Store(int64(len(claim.Events)))
	defer w.underWay.Store(0)
	result, err := w.database.writeAll(claim.Context(), claim.Events)
	if err != nil {
		if errors.Is(err, postgres.ErrMoved) {
			w.checkpoint(ctx)
		}
		claim.Release()
		return result, err
	}
	for _, e := range claim.Events {
		if err := result.Refused[e.ID]; err != nil {
			claim.Fail(e.ID, err)
			w.sayFailed(e, err)
		}
	}
	claim.Done()
	return result, nil
}

// writeAll is [postgres.Sink.Write], and reports whether the database is available.
func (d *database) writeAll(ctx context.Context, events []client.Delivery) (postgres.Result, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	result, err := d.sink.Write(ctx, events)
	if ctx.Err() != nil {
		return postgres.Result{}, ctx.Err() // Another worker has the events.
	}
	d.report(err)
	if err == nil {
		d.skipped += result.Skipped
	} else if !errors.Is(err, postgres.ErrMoved) {
		d.failedAt = time.Now()
	}
	return result, err
}

// write writes a single event, such as a dead letter.
func (d *database) write(ctx context.Context, e client.Delivery) error {
	result, err := d.writeAll(ctx, []client.Delivery{e})
	if err != nil {
		return oncelog.NotTried(err, awayPause)
	}
	return result.Refused[e.ID]
}
