package postgres

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/oncelog/oncelog"
)

// column is a column of the table of events, and a parameter of statements.
type column struct {
	name string
	oid  uint32
	// text returns the value as PostgreSQL reads it.
	text func(*oncelog.Delivery) string
}

var columns = []column{
	{"topic", pgtype.TextOID, func(e *oncelog.Delivery) string { return e.Topic }},
	{"event_id", pgtype.TextOID, func(e *oncelog.Delivery) string { return e.EventID }},
	{"id", pgtype.Int8OID, func(e *oncelog.Delivery) string { return strconv.FormatUint(e.ID, 10) }},
	{"timestamp", pgtype.TimestamptzOID, func(e *oncelog.Delivery) string { return timeText(e.Timestamp) }},
	{"processed_at", pgtype.TimestamptzOID, func(e *oncelog.Delivery) string { return timeText(e.ProcessedAt) }},
	{"source", pgtype.TextOID, func(e *oncelog.Delivery) string { return e.Source }},
	{"payload", pgtype.JSONBOID, func(e *oncelog.Delivery) string { return string(e.Payload) }},
}

// statement runs once for each event.
type statement struct {
	sql string
	// parameters has the columns for $1, $2 and so on.
	parameters []column
}

// parameter matches what may be a parameter, and the characters of operators in front of it.
var parameter = regexp.MustCompile("([-+*/<>=~!@#%^&|`?]*)@([A-Za-z_][A-Za-z0-9_]*)")

// newStatement returns a statement whose parameters are written as @id, @topic and so on.
func newStatement(sql string, allowed []column) (*statement, error) {
	s := new(statement)
	copied := 0
	for _, m := range findParameters(sql) {
		before, name, after := sql[m[2]:m[3]], sql[m[4]:m[5]], sql[m[5]:]
		named := func(c column) bool { return c.name == name }
		known := slices.IndexFunc(allowed, named)
		switch operator := before + "@"; {
		case known < 0 && (operator == "<@" || operator == "@@" || operator == "^@" || operator == "@@@"):
			continue // an operator in front of a column or a function, as in v@@to_tsquery('a')
		case known < 0:
			return nil, fmt.Errorf("there is no parameter @%s; the parameters are @%s",
				name, strings.Join(namesOf(columns), ", @"))
		case isAmbiguous(operator, name, after):
			return nil, fmt.Errorf(`%[1]s@%[2]s is ambiguous; add a space, as in "%[1]s@ @%[2]s" or "%[1]s @%[2]s"`,
				before, name)
		}
		if !slices.ContainsFunc(s.parameters, named) {
			s.parameters = append(s.parameters, allowed[known])
		}
		s.sql += sql[copied:m[3]] + "$" + strconv.Itoa(slices.IndexFunc(s.parameters, named)+1)
		copied = m[5]
	}
	s.sql += sql[copied:]
	return s, nil
}

// findParameters returns the matches of [parameter] that aren't in a literal or a comment. pgx knows
// where those end, so each match gets its number as a name, and pgx reports which names it saw.
func findParameters(sql string) (found [][]int) {
	all := parameter.FindAllStringSubmatchIndex(sql, -1)
	numbered, names, copied := "", pgx.NamedArgs{}, 0
	for i, m := range all {
		name := "p" + strconv.Itoa(i)
		numbered += sql[copied:m[4]] + name
		names[name] = m
		copied = m[5]
	}
	// Only StrictNamedArgs can fail.
	_, seen, _ := names.RewriteQuery(context.Background(), nil, numbered+sql[copied:], nil)
	for _, m := range seen {
		if m, ok := m.([]int); ok {
			found = append(found, m)
		}
	}
	return found
}

// isAmbiguous reports whether the @ of a parameter is likely to be meant as the end of an operator.
// after is the rest of the statement.
func isAmbiguous(operator, name, after string) bool {
	switch operator {
	case "<@": // Only JSON can contain a value, so version<@id and name<@payload->>'name' are comparisons.
		return name == "payload" && !strings.HasPrefix(strings.TrimSpace(after), "->>")
	case "^@": // 2^@id is a power.
		return name != "id"
	}
	return operator == "@@"
}

// sessionCommands would end the transaction that records the effect, or change the session of a
// pooler's other clients. None of them is an effect.
var sessionCommands = strings.Fields("ABORT BEGIN COMMIT DEALLOCATE DISCARD END LISTEN PREPARE RELEASE RESET " +
	"ROLLBACK SAVEPOINT SET SHOW START")

// checkHasEffect returns an error for a statement that would mark events as done without an effect.
func checkHasEffect(sql string) error {
	sql = skipComments(sql)
	if sql == "" {
		return errors.New("it's empty, or only a comment; " +
			"a comment that starts with -- continues to the end of its line")
	}
	command := strings.ToUpper(sql[:len(sql)-len(strings.TrimLeftFunc(sql, unicode.IsLetter))])
	if slices.Contains(sessionCommands, command) {
		return fmt.Errorf("it can't be %s; write one statement, such as INSERT or CALL, "+
			"and the worker runs it in a transaction", command)
	}
	return nil
}

// skipComments removes the comments, spaces and semicolons at the start of a statement.
func skipComments(sql string) string {
	for depth := 0; sql != ""; { // Comments with /* can be nested.
		switch {
		case strings.HasPrefix(sql, "/*"):
			depth++
			sql = sql[2:]
		case depth > 0 && strings.HasPrefix(sql, "*/"):
			depth--
			sql = sql[2:]
		case depth == 0 && strings.HasPrefix(sql, "--"):
			sql = strings.TrimLeftFunc(sql, func(r rune) bool { return r != '\n' && r != '\r' })
		case depth > 0 || strings.ContainsRune("; \t\n\r\f\v", rune(sql[0])):
			sql = sql[1:]
		default:
			return sql
		}
	}
	return ""
}

func namesOf(columns []column) []string {
	names := make([]string, len(columns))
	for i, c := range columns {
		names[i] = c.name
	}
	return names
}

func (s *statement) types() []uint32 {
	types := make([]uint32, len(s.parameters))
	for i, p := range s.parameters {
		types[i] = p.oid
	}
	return types
}

func (s *statement) values(e *oncelog.Delivery) [][]byte {
	values := make([][]byte, len(s.parameters))
	for i, p := range s.parameters {
		values[i] = []byte(p.text(e))
	}
	return values
}

// timeText returns a time as PostgreSQL reads it.
func timeText(t time.Time) string { return t.UTC().Format(time.RFC3339Nano) }
