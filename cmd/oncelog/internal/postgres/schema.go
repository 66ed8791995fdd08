package postgres

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/oncelog/oncelog"
)

// DefaultTable is the table of events that a [Sink] keeps if the user names none.
const DefaultTable = "oncelog_events"

// effectsTable records which events had their effect.
const effectsTable = "oncelog_effects"

// In these statements, TABLE_NAME stands for the table.
const (
	createEvents = `CREATE TABLE TABLE_NAME (
		topic text, event_id text, id bigint NOT NULL, "timestamp" timestamptz NOT NULL,
		processed_at timestamptz NOT NULL,
		source text NOT NULL, payload jsonb NOT NULL, PRIMARY KEY (topic, event_id));
	CREATE INDEX ON TABLE_NAME (id)`
	// Whichever order the attempts at an event arrive in, the row that the log accepted last stays.
	upsertEvent = `INSERT INTO TABLE_NAME AS stored (topic, event_id, id, "timestamp", processed_at, source, payload)
		VALUES (@topic, @event_id, @id, @timestamp, @processed_at, @source, @payload)
		ON CONFLICT (topic, event_id) DO UPDATE SET (id, "timestamp", processed_at, source, payload) =
			(excluded.id, excluded."timestamp", excluded.processed_at, excluded.source, excluded.payload)
		WHERE stored.processed_at < excluded.processed_at`
	findEvent = `SELECT FROM TABLE_NAME WHERE topic = @topic AND event_id = @event_id`

	createEffects = `CREATE TABLE TABLE_NAME (
		consumer text, topic text, event_id text, at timestamptz NOT NULL DEFAULT now(),
		PRIMARY KEY (consumer, topic, event_id))`
	recordEffect = `INSERT INTO TABLE_NAME (consumer, topic, event_id) VALUES (@consumer, @topic, @event_id)
		ON CONFLICT (consumer, topic, event_id) DO NOTHING`
	findEffect = findEvent + ` AND consumer = @consumer`
)

// forTable returns one of the statements above for a table.
func forTable(sql string, table pgx.Identifier) string {
	return strings.ReplaceAll(sql, "TABLE_NAME", table.Sanitize())
}

// readCommitted lets a transaction see the tables that others create while it waits for them.
const readCommitted = "SET TRANSACTION ISOLATION LEVEL READ COMMITTED;"

// Prepare connects, creates the tables that the sink needs, and checks the statement. The other
// methods call it when necessary.
func (s *Sink) Prepare(ctx context.Context) error {
	err := s.prepare(ctx)
	s.prepared = err == nil
	return Explain("", err)
}

func (s *Sink) prepare(ctx context.Context) error {
	prepareTable := s.prepareEvents
	if s.effect != nil {
		prepareTable = s.prepareEffects
	}
	created := false
	err := s.transact(ctx, readCommitted, func() (err error) {
		created, err = prepareTable(ctx)
		return err
	})
	if err != nil {
		return err
	}
	if created {
		s.Say("created the table %s", TableText(s.table))
	}
	if s.effect != nil {
		err = s.check(ctx, s.effect, func(err error) error { return Explain("the statement", err) })
		if err != nil {
			return err
		}
	}
	if err := s.checkRecord(ctx); err != nil {
		return err
	}
	if s.consumer == nil {
		return nil
	}
	return s.prepareCheckpoints(ctx)
}

func (s *Sink) prepareEvents(ctx context.Context) (created bool, err error) {
	table, exists, err := s.findOrLock(ctx, s.Table)
	if err != nil {
		return false, err
	}
	if !exists {
		table, err = s.create(ctx, table, createEvents)
		if err != nil {
			return false, err
		}
	}
	if err := s.use(table, upsertEvent, findEvent); err != nil {
		return false, err
	}
	return !exists, s.checkCopy(ctx)
}

func (s *Sink) prepareEffects(ctx context.Context) (created bool, err error) {
	table, exists, err := s.findOrLock(ctx, TableNamed(pgx.Identifier{effectsTable}))
	if err != nil {
		return false, err
	}
	if !exists {
		if err := s.checkNoOtherEffects(ctx); err != nil {
			return false, err
		}
		table, err = s.create(ctx, table, createEffects)
		if err != nil {
			return false, err
		}
	}
	return !exists, s.use(table, recordEffect, findEffect)
}

// checkNoOtherEffects returns an error if the records of effects are in a schema that the role
// doesn't search. With a second table, each effect could happen once for each table.
func (s *Sink) checkNoOtherEffects(ctx context.Context) error {
	other, err := FirstRow(ctx, s.conn, `SELECT relnamespace::regnamespace, quote_ident(current_user),
			concat_ws(', ', nullif(nullif(current_setting('search_path'), ''), '""'), relnamespace::regnamespace)
		FROM pg_class WHERE relname = $1 AND relpersistence <> 't' ORDER BY oid LIMIT 1`, effectsTable)
	if other == nil {
		return err
	}
	schema, role, path := other[0], other[1], other[2]
	return fmt.Errorf("the table %[1]s.%[2]s isn't in this role's search_path, "+
		"and a second table would repeat effects; to use it, run: "+
		"GRANT USAGE ON SCHEMA %[1]s TO %[3]s; GRANT SELECT, INSERT ON %[1]s.%[2]s TO %[3]s; "+
		"ALTER ROLE %[3]s SET search_path = %[4]s; "+
		"if it belongs to other consumers, run instead: CREATE TABLE %[2]s (LIKE %[1]s.%[2]s INCLUDING ALL)",
		schema, effectsTable, role, path)
}

// findOrLock is [Table.Find]. If the table doesn't exist, no other worker creates a table until the
// transaction ends. Otherwise, workers that start at the same time would fail.
func (s *Sink) findOrLock(ctx context.Context, t Table) (table pgx.Identifier, exists bool, err error) {
	table, exists, err = t.Find(ctx, s.conn)
	if exists || err != nil {
		return table, exists, err
	}
	const lock = 0x6f6e63656c6f67 // "oncelog"
	if err := s.exec(ctx, fmt.Sprintf("SELECT pg_advisory_xact_lock(%d)", lock)); err != nil {
		return nil, false, err
	}
	return t.Find(ctx, s.conn)
}

// create creates a table, and returns its name with its schema.
func (s *Sink) create(ctx context.Context, table pgx.Identifier, sql string) (pgx.Identifier, error) {
	if err := s.exec(ctx, forTable(sql, table)); err != nil {
		return nil, Explain("create the table "+TableText(table), err)
	}
	table, _, err := TableNamed(table).Find(ctx, s.conn)
	return table, err
}

// use sets the table that has a row for each written event.
func (s *Sink) use(table pgx.Identifier, record, find string) (err error) {
	consumer := column{"consumer", pgtype.TextOID, func(*oncelog.Delivery) string { return s.Consumer }}
	parameters := append(slices.Clip(columns), consumer)
	s.table = table
	if s.record, err = newStatement(forTable(record, table), parameters); err != nil {
		return err
	}
	s.find, err = newStatement(forTable(find, table), parameters)
	return err
}

// checkRecord checks that the sink's table has the right columns, and a unique index on its key.
func (s *Sink) checkRecord(ctx context.Context) error {
	what := "the table " + TableText(s.table)
	err := s.check(ctx, s.record, func(err error) error {
		if codeOf(err) == noColumn {
			return Explain(what+": it needs the columns "+strings.Join(namesOf(s.record.parameters), ", "), err)
		}
		return Explain(what, err)
	})
	if codeOf(err) != noUniqueIndex {
		return err
	}
	return s.transact(ctx, "", func() error { return Explain(what, s.adviseIndex(ctx)) })
}

// adviseIndex returns the error for a table without a unique index on its key.
func (s *Sink) adviseIndex(ctx context.Context) error {
	key := "topic, event_id"
	if s.effect != nil {
		key = "consumer, " + key
	}
	// A unique index must contain all columns that a table, or one of its partitions, is partitioned by.
	partitioned, err := FirstRow(ctx, s.conn, `SELECT pg_get_partkeydef(partrelid)
		FROM pg_partitioned_table, unnest(partattrs::int2[]) AS k
		LEFT JOIN LATERAL (SELECT attname FROM pg_attribute WHERE attrelid = partrelid AND attnum = k) a ON true
		WHERE partrelid IN (SELECT relid FROM pg_partition_tree($1::regclass))
		AND coalesce(attname, '') <> ALL (string_to_array($2, ', '))`,
		s.table.Sanitize(), key)
	if err != nil {
		return err
	}
	if partitioned == nil {
		return fmt.Errorf("it needs a unique index: CREATE UNIQUE INDEX ON %s (%s)", s.table.Sanitize(), key)
	}
	problem := fmt.Sprintf("it's partitioned by %s, so it can't have a unique index on (%s)", partitioned[0], key)
	if s.effect != nil {
		return errors.New(problem + "; partition it only by these columns")
	}
	values, err := FirstRow(ctx, s.conn, `SELECT string_agg(quote_ident(attname), ', ' ORDER BY attnum),
		string_agg('@' || attname ||
			CASE WHEN atttypid = 'timestamp'::regtype THEN ' AT TIME ZONE $$UTC$$' ELSE '' END, ', ' ORDER BY attnum)
		FROM pg_attribute WHERE attrelid = $1::regclass AND attname = ANY (string_to_array($2, ','))`,
		s.table.Sanitize(), strings.Join(namesOf(columns), ","))
	if err != nil {
		return err
	}
	insert := fmt.Sprintf("INSERT INTO %s (%s) VALUES (%s)", s.table.Sanitize(), values[0], values[1])
	return fmt.Errorf("%s; instead of --table, use --sql '%s'", problem, strings.ReplaceAll(insert, "'", `'\''`))
}

// check checks a statement without running it. describe gets the statement's errors, but not those
// of the connection.
func (s *Sink) check(ctx context.Context, st *statement, describe func(error) error) error {
	return s.transact(ctx, "", func() error {
		prepared, err := s.conn.Prepare(ctx, "", st.sql, st.types())
		if err != nil {
			return describe(err)
		}
		if len(prepared.ParamOIDs) > len(st.parameters) {
			return describe(errors.New("write its parameters as @id, @topic and so on, and not as $1"))
		}
		// EXPLAIN finds missing permissions and indexes. But it can't explain every statement, and its
		// parameters are null here, so its other errors mean nothing.
		nulls := make([][]byte, len(st.parameters))
		_, err = s.conn.ExecParams(ctx, "EXPLAIN "+st.sql, nulls, st.types(), nil, nil).Close()
		if code := codeOf(err); code == noUniqueIndex || code == noPermission || !s.isConnected() {
			return describe(err)
		}
		return errRollBack
	})
}

var plainName = regexp.MustCompile(`^[a-z_][a-z0-9_]*$`)

// TableText returns the name of a table for a message, with quotes only where they matter.
func TableText(table pgx.Identifier) string {
	names := slices.Clone(table)
	for i, name := range names {
		if !plainName.MatchString(name) {
			names[i] = pgx.Identifier{name}.Sanitize()
		}
	}
	return strings.Join(names, ".")
}
