package outbox

import (
	"context"
	_ "embed"
	"errors"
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
const version = "2"

var (
	//go:embed schema.sql
	schema string
	//go:embed upgrade.sql
	upgrade string
	//go:embed functions.sql
	functions string
)

// stateSuffix is the longest of the endings that the other tables and the functions add to the outbox's name.
const stateSuffix = "_state"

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

// Schema returns the statements that create an outbox, with the tables and functions next to it.
func Schema(table postgres.Table) string { return script(schema, table) }

// Upgrade returns the statement that turns an outbox from an earlier release into what [Schema] creates.
func Upgrade(table postgres.Table) string { return script(upgrade, table) }

func script(sql string, table postgres.Table) string {
	sql = strings.Replace(sql, "{functions}\n", functions, 1)
	return strings.NewReplacer(tablesOf(table.Name()).placeholders()...).Replace(sql)
}

// tables has the names of an outbox's tables and functions.
type tables struct{ outbox, sent, state, order, utf8 pgx.Identifier }

func tablesOf(outbox pgx.Identifier) tables {
	with := func(suffix string) pgx.Identifier {
		name := slices.Clone(outbox)
		name[len(name)-1] += suffix
		return name
	}
	return tables{outbox, with("_sent"), with(stateSuffix), with("_order"), with("_utf8")}
}

// placeholders returns pairs for a [strings.Replacer]. For example, {sent} is that table's name, and {'sent'} is a
// string with that name. No replacement contains a $, which could end the body of a function.
func (t tables) placeholders() (pairs []string) {
	for key, name := range map[string]pgx.Identifier{"outbox": t.outbox, "sent": t.sent, "state": t.state, "order": t.order, "utf8": t.utf8} {
		pairs = append(pairs, "{"+key+"}", identifier(name), "{'"+key+"'}", literal(name.Sanitize()))
	}
	return pairs
}

// identifier returns a quoted name.
func identifier(name pgx.Identifier) string {
	parts := make([]string, len(name))
	for i, part := range name {
		parts[i] = pgx.Identifier{part}.Sanitize()
		if strings.Contains(part, "$") {
			parts[i] = "U&" + strings.NewReplacer(`\`, `\\`, `$`, `\0024`).Replace(parts[i])
		}
	}
	return strings.Join(parts, ".")
}

// literal returns a quoted string.
func literal(text string) string {
	return "E'" + strings.NewReplacer(`\`, `\\`, `'`, `''`, `$`, `\x24`).Replace(text) + "'"
}

// ErrFirstVersion means that the tables need [Upgrade].
var ErrFirstVersion = errors.New("the outbox has the tables of oncelog 0.13.0")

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
	// The state can't tell the version, because it has no row until a relay has run.
	column, err := postgres.FirstRow(ctx, conn, `SELECT attname FROM pg_attribute JOIN pg_class c ON c.oid = attrelid
		JOIN pg_namespace n ON n.oid = relnamespace WHERE (nspname, relname, attname) = ($1, $2, 'payload_bytes')`, name...)
	if column != nil {
		return tables{}, ErrFirstVersion
	}
	return t, err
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
