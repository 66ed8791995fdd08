// Package parquetfile writes events as a Parquet file, and reads and rewrites such files. It uses only the parts
// of the format that common engines agree on. It doesn't name or sync files; package export does that.
package parquetfile

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// FolderKey is the column that engines derive from the names of the files' folders.
const FolderKey = "processed_date"

// Column is a nullable column that holds a field of the events.
type Column struct {
	Name string `json:"name"`
	// Field is empty if the column comes from a file's schema, which doesn't have it.
	Field string `json:"field"`
	Type  Type   `json:"type"`
	// IsQuoted is set if Field was written in double quotes, which say that it's no mistake.
	IsQuoted bool `json:"-"`
}

// String returns the column as [ParseColumns] accepts it.
func (c Column) String() string {
	if c.Field == "" || c.Field == c.Name {
		return c.Name + ":" + string(c.Type)
	}
	return c.Name + "=" + c.Field + ":" + string(c.Type)
}

// Type is "string", "integer", "boolean", or "decimal" followed by its scale.
type Type string

const (
	stringType  Type = "string"
	integerType Type = "integer"
	booleanType Type = "boolean"

	// precision is the number of digits in a decimal, which is the most that many engines support.
	precision    = 38
	defaultScale = 18
)

func decimalType(scale int) Type { return Type("decimal" + strconv.Itoa(scale)) }

// scale returns the number of places of a decimal, and 0 for other types.
func (t Type) scale() int {
	scale, _ := strconv.Atoi(strings.TrimPrefix(string(t), "decimal"))
	return scale
}

func parseType(text string) (Type, error) {
	switch t := Type(text); {
	case t == stringType, t == integerType, t == booleanType:
		return t, nil
	case t == "decimal":
		return decimalType(defaultScale), nil
	case t == decimalType(t.scale()) && t.scale() >= 0 && t.scale() <= precision:
		return t, nil
	}
	return "", fmt.Errorf("there is no type %q; use string, integer, boolean, decimal, "+
		"or decimal0 to decimal%d for that many places", text, precision)
}

// ParseColumns parses texts of the form [NAME=]FIELD[:TYPE]. An error starts with the wrong text.
func ParseColumns(texts ...string) ([]Column, error) {
	var columns []Column
	for _, text := range texts {
		c, err := parseColumn(text)
		if err != nil {
			return nil, fmt.Errorf("%q: %w", text, err)
		}
		if slices.ContainsFunc(columns, func(other Column) bool { return other.Name == c.Name }) {
			return nil, fmt.Errorf("%q: two columns are named %s; rename one with NAME=%s", text, c.Name, c.Field)
		}
		columns = append(columns, c)
	}
	return columns, nil
}

// namePattern has no capitals, because engines ignore case.
var namePattern = regexp.MustCompile(`^[a-z][a-z0-9_]*$`)

func parseColumn(text string) (c Column, err error) {
	if strings.Contains(text, ",") && !strings.Contains(text, "/payload/") && !strings.Contains(text, "(") {
		return c, errors.New("repeat --column for each column; if a field's name has a comma, write it as a JSON pointer")
	}
	c.Type = stringType
	if colon := strings.LastIndexByte(text, ':'); colon >= 0 {
		if c.Type, err = parseType(text[colon+1:]); err != nil {
			return c, err
		}
		text = text[:colon]
	}
	var isNamed bool
	c.Name, c.Field, isNamed = strings.Cut(text, "=")
	if !isNamed {
		c.Name, c.Field = oncelog.UnquoteField(text), text
	}
	written := c.Field
	c.Field = oncelog.UnquoteField(written)
	c.IsQuoted = c.Field != written
	if isReserved(c.Name) {
		return c, fmt.Errorf("each export already has the column %s; "+
			"for the payload's field, choose another name, as in my_%[1]s=payload.%[1]s", c.Name)
	}
	if err := checkField(written); err != nil {
		return c, err
	}
	if !namePattern.MatchString(c.Name) {
		return c, fmt.Errorf("a column's name must start with a-z, and have only a-z, 0-9 and _; "+
			"choose one, as in name=%s", c.Field)
	}
	return c, nil
}

// checkField also rejects the fields that totals only warn about, because a column can't be changed later.
func checkField(field string) error {
	if _, err := query.NewFields(oncelog.UnquoteField(field)); err != nil {
		return err
	}
	if doubts := query.Doubts(oncelog.Aggregation{By: []string{field}}); len(doubts) > 0 {
		return errors.New(doubts[0].Detail)
	}
	return nil
}
