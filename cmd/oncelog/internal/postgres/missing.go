package postgres

import (
	"context"
	"errors"
	"slices"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/oncelog/oncelog"
)

// This file finds the effects that a database has lost.

// wholeThrough returns the position between a checkpoint and through up to which the database has all effects. Going back
// any further would redeliver dead letters for no reason.
func (s *Sink) wholeThrough(ctx context.Context, c checkpoint, through uint64) (uint64, error) {
	if c.position >= through {
		return through, nil
	}
	const batchSize = 256
	var batch []oncelog.Delivery
	for r, err := range s.consumer.Handled(ctx, c.position, through) {
		isRemoved := errors.Is(err, oncelog.ErrTrimmed)
		switch {
		case isRemoved && c.timeline == c.current: // A plain restart must not block the consumer.
			s.Say("warning: retention has removed events after position %d, so if the database was restored, their effects may be missing", c.position)
			continue
		case isRemoved || errors.Is(err, oncelog.ErrForbidden): // A worker's token needn't have the right to read.
			return c.position, nil
		case err != nil:
			return 0, err
		}
		batch = append(batch, oncelog.Delivery{Record: r})
		if len(batch) < batchSize {
			continue
		}
		if missing, err := s.firstMissing(ctx, batch...); missing > 0 || err != nil {
			return missing - 1, err
		}
		batch = nil
	}
	if missing, err := s.firstMissing(ctx, batch...); missing > 0 || err != nil {
		return missing - 1, err
	}
	return through, nil
}

// firstMissing returns the position of the first event that has no row, or 0.
func (s *Sink) firstMissing(ctx context.Context, events ...oncelog.Delivery) (position uint64, err error) {
	if len(events) == 0 {
		return 0, nil
	}
	server := s.server
	err = s.transact(ctx, readCommitted, func() error {
		if s.server != server {
			return ErrMoved
		}
		i, err := s.indexOfMissing(ctx, events...)
		if i >= 0 {
			position = events[i].ID
		}
		return err
	})
	return position, err
}

// indexOfMissing returns the index of the first event that has no row, or -1. It needs a transaction.
func (s *Sink) indexOfMissing(ctx context.Context, events ...oncelog.Delivery) (int, error) {
	// A missing table must not be an error, or an idle worker would create it during a migration.
	if table, err := FirstRow(ctx, s.conn, "SELECT to_regclass($1)", s.table.Sanitize()); err != nil || table[0] == "" {
		return 0, err
	}
	tags, err := s.run(ctx, s.find, events...)
	return slices.IndexFunc(tags, func(tag pgconn.CommandTag) bool { return tag.RowsAffected() == 0 }), err
}
