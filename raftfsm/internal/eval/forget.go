package eval

import (
	"fmt"
	"slices"
	"strings"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/habit"
)

// This file is the only one that isn't part of the format. It checks a request before it reaches the log, and
// is here because programs call it as a method of [MeterPlan].

// SelectToForget is [MeterPlan.Select] for conditions that select rows to forget. The error is an [*Error]
// unless they give one value each for one or more of the meter's fields.
func (m *MeterPlan) SelectToForget(where []string) (Selection, error) {
	s, err := m.Select(&oncelog.MeterQuery{Where: where})
	if err != nil {
		return s, err
	}
	// With a doubtful condition, such as customer='acme', the rows would stay without anyone noticing.
	for _, text := range where {
		if doubt := Doubt(text); doubt != "" {
			return s, &Error{"where", text, doubt}
		}
	}
	if err := CheckExactNumbers(where); err != nil {
		return s, err
	}
	if len(m.by) == 0 {
		return s, &Error{"where", "", "the meter has no groups to forget; remove the meter instead"}
	}
	fields := len(slices.DeleteFunc(slices.Clone(s.Texts), func(texts []string) bool { return len(texts) == 0 }))
	if fields == 0 || fields < len(slices.Compact(slices.Sorted(slices.Values(where)))) {
		detail := fmt.Sprintf("give exactly one value each for one or more of the meter's fields (%s), as in %s=VALUE",
			strings.Join(m.by, ", "), m.by[0])
		return s, &Error{"where", "", detail}
	}
	s.isForgetting = true
	return s, nil
}

// CheckExactNumbers returns an [*Error] if a condition selects the rows of two groups, because it has an unquoted
// number that isn't in its shortest form. For example, customer=1.10 selects both "1.10" and "1.1".
func CheckExactNumbers(where []string) error {
	for _, text := range where {
		c, err := ParseCondition(text)
		if err != nil || c.Operator != Equal || c.Quoted {
			continue
		}
		number, ok := parseDecimal([]byte(c.Operand))
		if !ok || number.String() == c.Operand {
			continue
		}
		c.Quoted = true
		const format = "it would also forget the rows of %[1]s; for this exact text, write %[2]s, and for the number, write %[1]s"
		return &Error{"where", text, fmt.Sprintf(format, number.String(), c.String())}
	}
	return nil
}

// Doubt returns what is probably wrong with a condition, or "". What is in double quotes is meant literally.
func Doubt(text string) string {
	c, err := ParseCondition(text)
	if err != nil {
		return ""
	}
	written := habit.Condition{Field: c.WrittenName(), Operator: c.Operator.String()}
	if advice := habit.InName(written, c.Name); advice != "" && !c.QuotedName {
		if c.Field.Origin == InList { // with quotes, it would be another field
			return advice
		}
		c.QuotedName = true
		return advice + "; if the field has this name, write " + c.String()
	}
	// There is nothing to doubt if the value is missing, is meant literally, or is a number in a comparison.
	comparesNumbers := c.Operator.IsOrder() && IsNumeric(c.Operand)
	if c.Operator <= Absent || c.Quoted || comparesNumbers {
		return ""
	}
	if advice := habit.InValue(written, c.Operand); advice != "" {
		c.Quoted = true
		return advice + "; if you mean this exact text, write " + c.String()
	}
	return ""
}
