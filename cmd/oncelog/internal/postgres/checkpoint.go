package postgres

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"strconv"

	"github.com/jackc/pgx/v5"

	"github.com/oncelog/oncelog"
)

// A database goes back in time when a replica that was behind takes over, or when it's restored.
// The cluster then counts events as done whose effects are gone.
//
// So workers copy the consumer's position into the database, as a checkpoint. It's written after
// the effects up to that position, so each copy of the database that has the checkpoint has these
// effects too. For example:
//
//  1. The consumer is at 20, and a worker writes the checkpoint (20, timeline 1).
//  2. The replica falls behind. The consumer reaches 60, and so does the primary's checkpoint.
//  3. The replica takes over, which starts timeline 2. A worker finds (20, timeline 1), moves the
//     consumer back to 20, and writes (20, timeline 2).
//
// This needs no worker to survive. Events whose effects weren't lost are skipped as usual.
//
// A new server with a dump, or a snapshot of a disk, can have the same timeline. It only differs in the
// time at which it started, like a server that has merely restarted. So a second row has that time, and
// after any change, a worker looks for the first event since the checkpoint whose effect is missing.

// checkpointsTable is next to the sink's table.
const checkpointsTable = "oncelog_checkpoints"

// serverSuffix follows the consumer's name in the row whose timeline is [Sink.server]. A column would need the table's
// owner, and workers of 0.14.0 expect their own timeline in the first row. No consumer's name has a slash.
const serverSuffix = "/server"

const (
	createCheckpoints = `CREATE TABLE IF NOT EXISTS TABLE_NAME (consumer text, origin text, position bigint NOT NULL,
		timeline text NOT NULL, created_at timestamptz NOT NULL DEFAULT now(), PRIMARY KEY (consumer, origin))`
	// The name of a WAL file starts with the timeline, which changes with each promotion and each
	// point-in-time recovery. After pg_restore, the table has another OID instead.
	walTimeline    = `left(pg_walfile_name(pg_current_wal_lsn()), 8)`
	readCheckpoint = ` || '/' || $3::regclass::oid, timeline, position, extract(epoch FROM created_at),
		(SELECT timeline FROM TABLE_NAME WHERE consumer = $1 || '` + serverSuffix + `' AND origin = $2)
		FROM (SELECT) AS one LEFT JOIN TABLE_NAME ON consumer = $1 AND origin = $2`
	writeCheckpoint = `INSERT INTO TABLE_NAME (consumer, origin, position, timeline) VALUES ($1, $2, $3, $4)
		ON CONFLICT (consumer, origin) DO UPDATE SET position = excluded.position, timeline = excluded.timeline
		RETURNING extract(epoch FROM created_at)`
)

// Consumer is the cluster's side of a sink.
type Consumer interface {
	// Origin identifies the log, because consumers of different logs can have the same name.
	Origin() string
	// Position returns the position up to which all events are settled.
	Position(ctx context.Context) (uint64, error)
	// Handled yields the consumer's events in a range of positions, without its dead letters. It
	// continues after an [oncelog.ErrTrimmed].
	Handled(ctx context.Context, after, through uint64) iter.Seq2[oncelog.Record, error]
	// Seek moves the consumer to a position, and ends all its claims.
	Seek(ctx context.Context, after uint64) error
}

// ErrMoved means that the server has restarted or was replaced since the events were claimed.
// Earlier events may have to be repeated first, so call [Sink.Checkpoint], and claim again.
var ErrMoved = errors.New("the server has changed")

// LostError means that the database has lost effects, and has no checkpoint that says since when.
type LostError struct {
	// After is a position from before this sink wrote its first event.
	After uint64
}

func (*LostError) Error() string {
	return "the database has lost rows that this worker committed, probably in a failover"
}

// checkpoints is what a [Sink] needs to notice that the database went back.
type checkpoints struct {
	consumer Consumer
	// stored is the table of checkpoints. It's nil if the role can't use one, and warned is set once
	// people know that.
	stored pgx.Identifier
	warned bool
	// read is the query for a checkpoint.
	read string
	// checked is the [Sink.server] of the last checkpoint. Events are only written to that server.
	checked string
	// isNew is set if this worker has created the consumer. An earlier checkpoint then belongs to a removed one with that name.
	isNew bool
	// moved is set if events that are already claimed must not be written.
	moved bool
	// lowest is the lowest position that the consumer had at a checkpoint.
	lowest uint64
	// createdAt identifies the consumer's row. A row that was created later says nothing about what
	// this sink wrote before.
	createdAt string
	// witness is the last event that the sink wrote. It reveals a loss even without a checkpoint.
	witness *oncelog.Delivery
}

// Follow makes the sink keep checkpoints for a consumer. Call [Sink.Checkpoint] before the first
// claim, and then about once a second.
func (s *Sink) Follow(c Consumer) {
	s.consumer = c
	s.prepared = false
}

// StartOver makes the first [Sink.Checkpoint] keep the position of a consumer that has just been created.
func (s *Sink) StartOver() { s.isNew = true }

// checkNotMoved returns [ErrMoved] if the current transaction must not write events. It clears
// moved, so that each move is reported once.
func (s *Sink) checkNotMoved() error {
	if s.consumer == nil || s.server == s.checked && !s.moved {
		return nil
	}
	s.moved = false
	return ErrMoved
}

// prepareCheckpoints finds or creates the table of checkpoints. A role that can't use it can still
// write events, as it could with earlier versions.
func (s *Sink) prepareCheckpoints(ctx context.Context) error {
	table := pgx.Identifier{s.table[0], checkpointsTable}
	timeline, err := s.findTimeline(ctx)
	if err != nil {
		return err
	}
	s.read = forTable("SELECT "+timeline+readCheckpoint, table)
	exists := false
	err = s.transact(ctx, readCommitted, func() (err error) {
		_, exists, err = s.findOrLock(ctx, TableNamed(table))
		if err != nil {
			return err
		}
		if !exists {
			if _, err := s.create(ctx, table, createCheckpoints); err != nil {
				return err
			}
		}
		_, err = FirstRow(ctx, s.conn, s.read, "", "", table.Sanitize())
		if err != nil {
			return err
		}
		_, err = FirstRow(ctx, s.conn, "EXPLAIN "+forTable(writeCheckpoint, table), "", "", "0", "")
		return err
	})
	if isTemporary(err) {
		return err
	}
	if err != nil {
		s.stored = nil
		return s.warnOfNoCheckpoints(ctx, table, err)
	}
	s.stored = table
	if !exists {
		s.Say("created the table %s", TableText(table))
	}
	return nil
}

// findTimeline returns the expression for the server's timeline. Some services, such as Aurora, have none.
func (s *Sink) findTimeline(ctx context.Context) (string, error) {
	err := s.transact(ctx, "", func() error { return s.exec(ctx, "SELECT "+walTimeline) })
	if err != nil && !isTemporary(err) {
		return "''", nil
	}
	return walTimeline, err
}

func isTemporary(err error) bool { return errors.As(err, new(outage)) || err != nil && MayPass(err) }

func (s *Sink) warnOfNoCheckpoints(ctx context.Context, table pgx.Identifier, reason error) error {
	if s.warned {
		return nil
	}
	return s.transact(ctx, "", func() error {
		role, err := FirstRow(ctx, s.conn, "SELECT quote_ident(current_user)")
		if err != nil {
			return err
		}
		warning := explained{
			what: "this worker keeps no checkpoint, so it can't repeat effects that a failover loses", error: reason,
		}
		if codeOf(reason) == noPermission {
			warning.advice = "to change that, run this and restart the worker: " +
				forTable(createCheckpoints+"; GRANT SELECT, INSERT, UPDATE ON TABLE_NAME TO ", table) + role[0]
		}
		s.Say("%v", warning)
		s.warned = true
		return nil
	})
}

// checkpoint is what the database says about a consumer.
type checkpoint struct {
	// exists is set if the consumer has a row, with the next three values.
	exists              bool
	position            uint64
	timeline, createdAt string
	// server is the [Sink.server] of the last checkpoint, or "".
	server string
	// current is the timeline that the database is on now.
	current string
	// lacksWitness is set if the row of [checkpoints.witness] is gone.
	lacksWitness bool
}

// Checkpoint stores the consumer's position in the database. If the database went back, it first
// moves the consumer back too. If it doesn't know how far, it returns a [*LostError].
func (s *Sink) Checkpoint(ctx context.Context) (err error) {
	if !s.prepared {
		if err := s.Prepare(ctx); err != nil {
			s.reset()
			return err
		}
	}
	// The row must be read before the position. If another worker has already written the current
	// timeline, the position is then the one after its seek.
	c, err := s.readCheckpoint(ctx)
	if err != nil {
		s.reset()
		return Explain("", err)
	}
	position, err := s.consumer.Position(ctx)
	if err != nil {
		return err
	}
	if position, err = s.rewind(ctx, c, position); err != nil {
		return err
	}
	if s.stored == nil || s.isCurrent(c) && c.position == position {
		return nil
	}
	if err = s.writeCheckpoint(ctx, c, position); err != nil {
		s.reset()
	}
	return Explain("", err)
}

// isCurrent reports whether a checkpoint was written since the database last started or was restored.
func (s *Sink) isCurrent(c checkpoint) bool {
	return c.exists && c.timeline == c.current && c.server == s.server
}

// rewind moves the consumer back if the database went back, and returns the consumer's position.
// Afterwards, events may be written to the current server.
func (s *Sink) rewind(ctx context.Context, c checkpoint, position uint64) (uint64, error) {
	isFirst := s.checked == ""
	restarted := !isFirst && s.server != s.checked
	// If the witness disappears while the server keeps running, someone has deleted old rows.
	lost := restarted && c.lacksWitness
	switch {
	case isFirst && s.isNew:
	case isFirst && c.server == "" && c.timeline == c.current: // Only workers of 0.14.0 have run, and nothing shows a change.
	case c.exists && (!s.isCurrent(c) || lost && c.createdAt == s.createdAt):
		var err error
		if position, err = s.goBack(ctx, c, position); err != nil {
			return 0, fmt.Errorf("move the consumer back after the database's restart or failover: %w", err)
		}
		s.moved = true
	case lost:
		return 0, &LostError{After: s.lowest}
	}
	if isFirst || position < s.lowest {
		s.lowest = position
	}
	if c.lacksWitness {
		s.witness = nil
	}
	s.checked = s.server
	s.createdAt = c.createdAt
	s.moved = s.moved || restarted
	return position, nil
}

// goBack moves the consumer from its position to before the first effect that is missing, and returns where that is.
func (s *Sink) goBack(ctx context.Context, c checkpoint, position uint64) (uint64, error) {
	whole, err := s.wholeThrough(ctx, c, position)
	if err != nil {
		return 0, err
	}
	// The database still has this worker's last effect, so it has only restarted. A seek would bring back skipped events.
	if whole == position && c.timeline == c.current && s.witness != nil && !c.lacksWitness {
		return position, nil
	}
	// Otherwise, seek even if nothing is missing: some lanes may be ahead, and a worker may be about to
	// acknowledge what it wrote to the old server.
	if err := s.consumer.Seek(ctx, whole); err != nil {
		return 0, err
	}
	if whole < position || c.timeline != c.current {
		s.Say("the database has failed over or was restored, so %s goes back to event %d, "+
			"and repeats the effects that are missing", s.Consumer, whole+1)
	}
	return whole, nil
}

func (s *Sink) readCheckpoint(ctx context.Context) (c checkpoint, err error) {
	err = s.transact(ctx, readCommitted, func() (err error) {
		c.lacksWitness, err = s.lacksWitness(ctx)
		if err != nil || s.stored == nil {
			return err
		}
		row, err := FirstRow(ctx, s.conn, s.read, s.Consumer, s.consumer.Origin(), s.stored.Sanitize())
		if err != nil {
			return err
		}
		c.current = row[0]
		c.timeline = row[1]
		c.createdAt = row[3]
		c.server = row[4]
		c.exists = row[2] != ""
		if c.exists {
			c.position, err = strconv.ParseUint(row[2], 10, 64)
		}
		return err
	})
	return c, err
}

func (s *Sink) lacksWitness(ctx context.Context) (bool, error) {
	if s.witness == nil {
		return false, nil
	}
	i, err := s.indexOfMissing(ctx, *s.witness)
	return i >= 0, err
}

func (s *Sink) writeCheckpoint(ctx context.Context, c checkpoint, position uint64) error {
	return s.transact(ctx, readCommitted, func() error {
		if s.server != s.checked {
			return ErrMoved
		}
		// If this commit is lost, the checkpoint before it still holds, so it needn't wait for anything.
		if err := s.exec(ctx, "SET LOCAL synchronous_commit = off"); err != nil {
			return err
		}
		sql := forTable(writeCheckpoint, s.stored)
		if c.server != s.server {
			if _, err := FirstRow(ctx, s.conn, sql, s.Consumer+serverSuffix, s.consumer.Origin(), "0", s.server); err != nil {
				return err
			}
		}
		after := strconv.FormatUint(position, 10)
		row, err := FirstRow(ctx, s.conn, sql, s.Consumer, s.consumer.Origin(), after, c.current)
		if row != nil {
			s.createdAt = row[0]
		}
		return err
	})
}
