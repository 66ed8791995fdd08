package postgres

import (
	"context"
	"errors"
	"regexp"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

// Table is a table as a user has written it: name or schema.name.
type Table struct {
	// spellings has what the text can mean. First comes its exact spelling, because earlier versions
	// created tables that way. Last comes its meaning in SQL. Either is missing if it's invalid.
	spellings []pgx.Identifier
}

const sqlName = `([\pL_][\pL\pN_$]*|"(?:[^"]|"")+")`

var sqlTable = regexp.MustCompile(`^(?:` + sqlName + `\.)?` + sqlName + `$`)

// ParseTable parses the name of a table.
func ParseTable(text string) (Table, error) {
	var t Table
	if exact := strings.Split(text, "."); len(exact) <= 2 && !slices.Contains(exact, "") {
		t.spellings = append(t.spellings, exact)
	}
	if match := sqlTable.FindStringSubmatch(text); match != nil {
		var meant pgx.Identifier
		for _, name := range match[1:] {
			if name != "" {
				meant = append(meant, fold(name))
			}
		}
		t.spellings = append(t.spellings, meant)
	}
	if t.spellings == nil {
		return t, errors.New("must be a table or schema.table")
	}
	return t, nil
}

// fold returns what a name means in SQL. PostgreSQL only changes the case of ASCII letters.
func fold(name string) string {
	if name[0] == '"' {
		return strings.ReplaceAll(name[1:len(name)-1], `""`, `"`)
	}
	return strings.Map(func(r rune) rune {
		if 'A' <= r && r <= 'Z' {
			return r - 'A' + 'a'
		}
		return r
	}, name)
}

// Name returns the name that a new table gets.
func (t Table) Name() pgx.Identifier { return t.spellings[len(t.spellings)-1] }

// TableNamed returns the table with exactly this name.
func TableNamed(name pgx.Identifier) Table { return Table{[]pgx.Identifier{name}} }

// Find returns the schema and the name of the table. If there is no such table, it returns the name
// for a new one.
func (t Table) Find(ctx context.Context, conn *pgconn.PgConn) (name pgx.Identifier, exists bool, err error) {
	for _, name = range t.spellings {
		schema := ""
		if len(name) == 2 {
			schema = name[0]
		}
		// Unlike to_regclass, which asks a cache, this sees a table that another worker has just created.
		found, err := FirstRow(ctx, conn, `SELECT nspname, relname
		FROM pg_class JOIN pg_namespace n ON n.oid = relnamespace
			WHERE relname = $2::name AND (nspname = $1::name OR $1 = '' AND nspname = ANY (current_schemas(true)))
			AND relpersistence <> 't' ORDER BY array_position(current_schemas(true), nspname) LIMIT 1`,
			schema, name[len(name)-1])
		if found != nil || err != nil {
			return found, found != nil, err
		}
	}
	return name, false, nil
}

// FirstRow returns the first row of a query as text, or nil if there is none.
func FirstRow(ctx context.Context, conn *pgconn.PgConn, sql string, args ...string) ([]string, error) {
	values := make([][]byte, len(args))
	for i, arg := range args {
		values[i] = []byte(arg)
	}
	result := conn.ExecParams(ctx, sql, values, nil, nil, nil).Read()
	if result.Err != nil || len(result.Rows) == 0 {
		return nil, result.Err
	}
	row := make([]string, len(result.Rows[0]))
	for i, value := range result.Rows[0] {
		row[i] = string(value)
	}
	return row, nil
}
