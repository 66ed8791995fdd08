package query

import (
	"slices"

	"github.com/oncelog/oncelog/raftfsm/internal/eval"
)

// Canonical returns each condition in its usual spelling, so that "status == 500" and "status=500" are
// equal. It leaves an invalid condition as it is.
func Canonical(where []string) []string {
	usual := make([]string, len(where))
	for i, text := range where {
		usual[i] = text
		if c, err := eval.ParseCondition(text); err == nil {
			usual[i] = c.String()
		}
	}
	return usual
}

// Literal puts quotes around each value or name that [CheckStrictly] would reject, which doesn't change what it selects.
// Earlier versions saved such conditions without the quotes.
func Literal(where []string) []string {
	literal := slices.Clone(where)
	for i, text := range where {
		c, err := eval.ParseCondition(text)
		if err != nil || eval.Doubt(text) == "" {
			continue
		}
		// Once the name has quotes, any doubt is about the value.
		quotedName := c
		quotedName.QuotedName = true
		if eval.Doubt(quotedName.String()) != "" {
			c.Quoted = true
		}
		// A quoted name doesn't look into lists, so it would select other events.
		if c.Field.Origin != eval.InList && eval.Doubt(c.String()) != "" {
			c.QuotedName = true
		}
		literal[i] = c.String()
	}
	return literal
}

// HasEmptyValue reports whether a condition compares a field with the empty text, with or without
// quotes. It returns false for an invalid condition, which [Check] rejects.
func HasEmptyValue(text string) bool {
	c, err := eval.ParseCondition(text)
	return err == nil && c.Operator > eval.Absent && c.Operand == ""
}

// NamesIn returns the left side of each valid condition, as it was written, but without quotes.
func NamesIn(where []string) (names []string) {
	for _, text := range where {
		if c, err := eval.ParseCondition(text); err == nil {
			names = append(names, c.Name)
		}
	}
	return names
}
