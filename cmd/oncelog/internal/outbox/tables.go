package outbox

import (
	"context"
	_ "embed"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/postgres"
)

// DefaultTable is the outbox if the user names none.
const DefaultTable = "oncelog_outbox"

// version is the version of the tables that schema.sql creates.
const version = "1"

//go:embed schema.sql
var schema string

// The other two tables have the outbox's name with these endings.
const sentSuffix, stateSuffix = "_sent", "_state"

// ParseTable parses the name of an outbox.
func ParseTable(text string) (postgres.Table, error) {
	table, err := postgres.ParseTable(text)
	if err != nil {
		return table, err
	}
	// PostgreSQL cuts longer names off, which could give the three tables the same name.
	const longest = 63 - len(stateSuffix)
	if name := table.Name(); len(name[len(name)-1]) > longest {
		return table, fmt.Errorf("can have at most %d bytes, because another table's name adds %s to it", longest, stateSuffix)
	}
	return table, nil
}

// Schema returns the statements that create an outbox and the two tables next to it.
func Schema(table postgres.Table) string { return tablesOf(table.Name()).fill(schema) }

// tables has the names of an outbox's tables.
type tables struct{ outbox, sent, state pgx.Identifier }

func tablesOf(outbox pgx.Identifier) tables {
	with := func(suffix string) pgx.Identifier {
		name := slices.Clone(outbox)
		name[len(name)-1] += suffix
		return name
	}
	return tables{outbox, with(sentSuffix), with(stateSuffix)}
}

// fill puts the quoted names in place of {outbox}, {sent} and {state}.
func (t tables) fill(sql string) string {
	return strings.NewReplacer(
		"{outbox}", t.outbox.Sanitize(), "{sent}", t.sent.Sanitize(), "{state}", t.state.Sanitize(),
	).Replace(sql)
}

// MissingError means that one of the tables doesn't exist.
type MissingError struct{ Database, Table string }

// Error names the table.
func (e *MissingError) Error() string {
	return "the database " + e.Database + " has no table " + e.Table
}

// findTables returns the tables with their schema.
func findTables(ctx context.Context, conn *pgconn.PgConn, outbox postgres.Table) (tables, error) {
	name, err := find(ctx, conn, outbox)
	if err != nil {
		return tables{}, err
	}
	t := tablesOf(name)
	for _, other := range []pgx.Identifier{t.sent, t.state} {
		if _, err := find(ctx, conn, postgres.TableNamed(other)); err != nil {
			return tables{}, err
		}
	}
	return t, nil
}

func find(ctx context.Context, conn *pgconn.PgConn, table postgres.Table) (pgx.Identifier, error) {
	name, exists, err := table.Find(ctx, conn)
	if exists || err != nil {
		return name, err
	}
	database, err := postgres.FirstRow(ctx, conn, "SELECT current_database()")
	if err != nil {
		return nil, err
	}
	return nil, &MissingError{database[0], postgres.TableText(name)}
}

// grants returns the statements that let a role run a relay.
func (t tables) grants(role string) string {
	return fmt.Sprintf("GRANT USAGE ON SCHEMA %[1]s TO %[5]s; GRANT SELECT, INSERT, UPDATE, DELETE ON %[2]s, %[3]s, %[4]s TO %[5]s",
		postgres.TableText(t.outbox[:1]), postgres.TableText(t.outbox), postgres.TableText(t.sent), postgres.TableText(t.state),
		postgres.TableText(pgx.Identifier{role}))
}
