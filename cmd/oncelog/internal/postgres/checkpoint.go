package postgres

import (
	"context"
	"errors"
	"fmt"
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

// checkpointsTable is next to the sink's table.
const checkpointsTable = "oncelog_checkpoints"

const (
	createCheckpoints = `CREATE TABLE IF NOT EXISTS TABLE_NAME (consumer text, origin text, position bigint NOT NULL,
		timeline text NOT NULL, created_at timestamptz NOT NULL DEFAULT now(), PRIMARY KEY (consumer, origin))`
	// The name of a WAL file starts with the timeline, which changes with each promotion and each
	// point-in-time recovery. After pg_restore, the table has another OID instead.
	readCheckpoint = `SELECT left(pg_walfile_name(pg_current_wal_lsn()), 8) || '/' || $3::regclass::oid,
		timeline, position, extract(epoch FROM created_at)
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
	// checked is the [Sink.server] of the last checkpoint. Events are only written to that server.
	checked string
	// moved is set if events that are already claimed must not be written.
	moved bool
	// lowest is the lowest position that the consumer had at a checkpoint.
	lowest uint64
	// createdAt identifies the consumer's row. A row that was created later says nothing about what
	// this sink wrote before.
	createdAt string
	// witness is the last event that the sink wrote. It reveals a loss that starts no timeline, such
	// as a start from a snapshot of the disk, and a loss without a checkpoint.
	witness *oncelog.Delivery
}

// Follow makes the sink keep checkpoints for a consumer. Call [Sink.Checkpoint] before the first
// claim, and then about once a second.
func (s *Sink) Follow(c Consumer) {
	s.consumer = c
	s.prepared = false
}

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
	exists := false
	err := s.transact(ctx, readCommitted, func() (err error) {
		_, exists, err = s.findOrLock(ctx, TableNamed(table))
		if err != nil {
			return err
		}
		if !exists {
			if _, err := s.create(ctx, table, createCheckpoints); err != nil {
				return err
			}
		}
		_, err = FirstRow(ctx, s.conn, forTable(readCheckpoint, table), "", "", table.Sanitize())
		if err != nil {
			return err
		}
		_, err = FirstRow(ctx, s.conn, "EXPLAIN "+forTable(writeCheckpoint, table), "", "", "0", "")
		return err
	})
	if _, isOutage := errors.AsType[outage](err); isOutage || err != nil && MayPass(err) {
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
	if s.stored == nil || c.exists && c.position == position && c.timeline == c.current {
		return nil
	}
	if err = s.writeCheckpoint(ctx, position, c.current); err != nil {
		s.reset()
	}
	return Explain("", err)
}

// rewind moves the consumer back if the database went back, and returns the consumer's position.
// Afterwards, events may be written to the current server.
func (s *Sink) rewind(ctx context.Context, c checkpoint, position uint64) (uint64, error) {
	isFirst := s.checked == ""
	restarted := !isFirst && s.server != s.checked
	// If the witness disappears while the server keeps running, someone has deleted old rows.
	lost := restarted && c.lacksWitness
	switch {
	case c.exists && (c.timeline != c.current || lost && c.createdAt == s.createdAt):
		// Seek even if the positions are equal: some lanes may be ahead, and a worker may be about to
		// acknowledge what it wrote to the old server.
		position = min(position, c.position)
		if err := s.consumer.Seek(ctx, position); err != nil {
			return 0, fmt.Errorf("move the consumer back to event %d after a failover: %w", position, err)
		}
		s.Say("the database has failed over or was restored, so %s goes back to event %d, "+
			"and repeats the effects that are missing", s.Consumer, position+1)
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

func (s *Sink) readCheckpoint(ctx context.Context) (c checkpoint, err error) {
	err = s.transact(ctx, readCommitted, func() (err error) {
		c.lacksWitness, err = s.lacksWitness(ctx)
		if err != nil || s.stored == nil {
			return err
		}
		sql := forTable(readCheckpoint, s.stored)
		row, err := FirstRow(ctx, s.conn, sql, s.Consumer, s.consumer.Origin(), s.stored.Sanitize())
		if err != nil {
			return err
		}
		c.current = row[0]
		c.timeline = row[1]
		c.createdAt = row[3]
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
	// A missing table must not be an error, or an idle worker would create it during a migration.
	if table, err := FirstRow(ctx, s.conn, "SELECT to_regclass($1)", s.table.Sanitize()); err != nil || table[0] == "" {
		return true, err
	}
	tags, err := s.run(ctx, s.find, *s.witness)
	if err != nil {
		return false, err
	}
	return tags[0].RowsAffected() == 0, nil
}

func (s *Sink) writeCheckpoint(ctx context.Context, position uint64, timeline string) error {
	return s.transact(ctx, readCommitted, func() error {
		if s.server != s.checked {
			return ErrMoved
		}
		// If this commit is lost, the checkpoint before it still holds, so it needn't wait for anything.
		if err := s.exec(ctx, "SET LOCAL synchronous_commit = off"); err != nil {
			return err
		}
		sql := forTable(writeCheckpoint, s.stored)
		after := strconv.FormatUint(position, 10)
		row, err := FirstRow(ctx, s.conn, sql, s.Consumer, s.consumer.Origin(), after, timeline)
		if row != nil {
			s.createdAt = row[0]
		}
		return err
	})
}
