package postgres

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"

	"github.com/oncelog/oncelog"
)

// Result describes what [Sink.Write] has done.
type Result struct {
	// Refused has the reasons why events have failed, by position.
	Refused map[uint64]error
	// Skipped is how many events had been written before.
	Skipped int
	// Strained is set if a transaction may have failed because it was too large.
	Strained bool
}

// Write writes events, in order within each lane. If an event fails, Write skips the later events
// in its lane, and writes all others.
//
// An error means that the database can't be used now, and that no event is known to be the cause.
// Some of the events may have been written, but none may be acknowledged.
func (s *Sink) Write(ctx context.Context, events []oncelog.Delivery) (Result, error) {
	w := writing{Sink: s, Result: Result{Refused: make(map[uint64]error)}, all: events, lanes: make(map[int]bool)}
	var err error
	if !s.prepared {
		err = s.Prepare(ctx)
	}
	if err == nil {
		err = w.write(ctx, events)
	}
	if err != nil {
		s.reset()
	}
	return w.Result, Explain("", err)
}

// reset makes the next call start over, because the server, the role's settings or the tables may
// have changed.
func (s *Sink) reset() {
	s.Close()
	s.prepared = false
}

// writing is a call of [Sink.Write].
type writing struct {
	*Sink
	Result
	all []oncelog.Delivery
	// lanes has the lanes of the refused events.
	lanes map[int]bool
}

// write writes events in one transaction. If that fails, it tries each half, until it knows which
// events fail on their own.
func (w *writing) write(ctx context.Context, events []oncelog.Delivery) error {
	events = slices.DeleteFunc(slices.Clone(events), func(e oncelog.Delivery) bool { return w.lanes[e.Lane] })
	if len(events) == 0 {
		return nil
	}
	c, err := w.try(ctx, events)
	if _, isOutage := errors.AsType[outage](err); err == nil || isOutage {
		return err
	}
	half := len(events) / 2
	if half == 0 {
		return w.blame(ctx, events[0], c, err)
	}
	if err := w.write(ctx, events[:half]); err != nil {
		return err
	}
	return w.write(ctx, events[half:])
}

// blame refuses an event that has failed on its own, or returns the error if the event isn't its
// cause.
func (w *writing) blame(ctx context.Context, e oncelog.Delivery, c cause, err error) error {
	if c == probablyTheSetup {
		// If someone has changed the tables, this reports what's wrong, or creates them again.
		if err := w.Prepare(ctx); err != nil {
			return err
		}
	}
	if c == probablyTheSetup || c == probablyTheEvent {
		// A retried event often comes without others to compare it with, but it has been blamed before.
		isLikely := e.Attempt > 1 || c == probablyTheEvent && len(w.all) == 1
		if !isLikely && !w.anotherSucceeds(ctx, e) {
			return err
		}
		// The event must also fail afterwards. Otherwise, the database may just have recovered.
		c, err = w.try(ctx, []oncelog.Delivery{e})
		if err == nil {
			return nil
		}
	}
	if c == theSetup || c == theServer {
		return err
	}
	w.Refused[e.ID] = Explain("", err)
	w.lanes[e.Lane] = true
	return nil
}

// anotherSucceeds reports whether the statements work for an event other than e. That event may be
// done already, or come later in e's lane, so its transaction is rolled back.
func (w *writing) anotherSucceeds(ctx context.Context, e oncelog.Delivery) bool {
	// The sample is random, so that a few bad events can't cover for each other forever.
	const sample = 4
	for _, i := range rand.Perm(len(w.all))[:min(sample, len(w.all))] {
		if w.all[i].ID == e.ID {
			continue
		}
		other := w.all[i]
		if w.effect != nil {
			// With its own event_id, an event that is done would skip the statement.
			other = placeholder(other)
		}
		err := w.transact(ctx, w.settings(), func() error {
			if _, err := w.run(ctx, w.record, other); err != nil {
				return err
			}
			if w.effect != nil {
				if _, err := w.run(ctx, w.effect, w.all[i]); err != nil {
					return err
				}
			}
			return errRollBack
		})
		// Out of order or for the second time, an event may violate a constraint. The statement works then.
		if err == nil || causeOf(err) == theEvent {
			return true
		}
	}
	return false
}

// placeholder returns an event whose record can't exist, because no event_id is empty.
func placeholder(e oncelog.Delivery) oncelog.Delivery {
	e.EventID = ""
	return e
}

// A timeout looks the same whether a statement is slow or waits for a lock. revealLocks ends such a
// wait before any other timeout does, and after a second at most, so that it gets an error of its
// own.
const revealLocks = `SELECT set_config('lock_timeout',
		least(1000, ceil(extract(epoch FROM min(timeout)) * 1000 / 2))::text, true)
	FROM (
		SELECT current_setting(unnest('{lock_timeout,statement_timeout,transaction_timeout}'::text[]), true)::interval
			AS timeout
	) t
	WHERE timeout > '0';`

// settings returns the settings for a transaction that writes events.
func (w *writing) settings() (sql string) {
	if w.effect == nil {
		// A column without a time zone gets the time in the session's zone. A user's statement keeps
		// that zone, because it may depend on it.
		sql += "SET LOCAL timezone = 'UTC';"
	}
	if w.Strained {
		sql += revealLocks
	}
	return sql
}

// try writes events in one transaction. If that fails, it also returns whose fault that is.
func (w *writing) try(ctx context.Context, events []oncelog.Delivery) (cause, error) {
	var fresh []oncelog.Delivery
	copies := w.canCopy && !w.upserts && len(events) >= minCopy
	err := w.transact(ctx, w.settings(), func() (err error) {
		if err := w.checkNotMoved(); err != nil {
			return outage{err}
		}
		if copies {
			fresh, err = w.applyWithCopy(ctx, events)
		} else {
			fresh, err = w.apply(ctx, events)
		}
		return err
	})
	if err == nil {
		w.upserts = len(fresh) < len(events)
		w.Skipped += len(events) - len(fresh)
		if len(fresh) > 0 {
			w.witness = &fresh[len(fresh)-1]
		}
		return 0, nil
	}
	c := causeOf(err)
	if _, isOutage := errors.AsType[outage](err); isOutage || ctx.Err() != nil {
		return theServer, outage{err}
	}
	if copies {
		// Most likely, the table has one of the events. Any other cause will show again.
		w.upserts = true
		return w.try(ctx, events)
	}
	if w.Strained && codeOf(err) == lockTimeout {
		return theServer, outage{err} // A lock was the cause, so smaller transactions would only wait again.
	}
	if c == theServer && !w.isConnected() {
		// Servers and poolers end transactions that take too long. If the server is down instead, the
		// next transaction finds that out.
		c = probablyTheSetup
	}
	w.Strained = w.Strained || c == probablyTheEvent || c == probablyTheSetup
	return c, err
}

// apply runs the statements of a transaction, and returns the events that hadn't been written
// before.
func (w *writing) apply(ctx context.Context, events []oncelog.Delivery) (fresh []oncelog.Delivery, err error) {
	tags, err := w.run(ctx, w.record, events...)
	if err != nil {
		return nil, err
	}
	fresh = make([]oncelog.Delivery, 0, len(events))
	for i, tag := range tags {
		if tag.RowsAffected() > 0 {
			fresh = append(fresh, events[i])
		}
	}
	// The rows that were already there may come from a commit that no replica has yet. A later commit
	// waits for them too, but only if it has written something. In a table of events, it always has,
	// because ON CONFLICT DO UPDATE locks the rows.
	if w.effect == nil {
		return fresh, nil
	}
	if len(fresh) == 0 {
		return nil, w.writeNothing(ctx, events[0])
	}
	if tags, err = w.run(ctx, w.effect, fresh...); err != nil {
		return nil, err
	}
	for _, tag := range tags {
		if !w.AllowNoRows && (tag.Update() || tag.Delete()) && tag.RowsAffected() == 0 {
			return nil, errNoRows
		}
	}
	return fresh, nil
}

// writeNothing writes to the write-ahead log without changing a table. It inserts a record and takes
// it back, because the role may have no other permission.
func (w *writing) writeNothing(ctx context.Context, like oncelog.Delivery) error {
	if err := w.exec(ctx, "SAVEPOINT nothing"); err != nil {
		return err
	}
	if _, err := w.run(ctx, w.record, placeholder(like)); err != nil {
		return err
	}
	return w.exec(ctx, "ROLLBACK TO nothing")
}
