package eval

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"
)

// Operator is what a condition does with its field.
type Operator uint8

// Present and Absent have no right side, unlike all operators after them.
const (
	Present Operator = iota
	Absent
	Equal
	Unequal
	Less
	LessOrEqual
	Greater
	GreaterOrEqual
	Contains
)

// String returns the usual spelling of an operator that has two sides.
func (o Operator) String() string {
	return [...]string{
		Equal: "=", Unequal: "!=", Less: "<", LessOrEqual: "<=", Greater: ">", GreaterOrEqual: ">=", Contains: "~",
	}[o]
}

// IsNegative reports whether the operator holds for a missing field.
func (o Operator) IsNegative() bool { return o == Absent || o == Unequal }

// IsOrder reports whether the operator is <, <=, > or >=.
func (o Operator) IsOrder() bool { return Less <= o && o <= GreaterOrEqual }

// spelling is one way to write an operator.
type spelling struct {
	text     string
	operator Operator
	// instead is set for a habit from another language. Taken literally, it would match nothing.
	instead string
}

// spellings has longer texts before their prefixes.
var spellings = []spelling{
	{text: "===", instead: "write =, as in status=500"},
	{text: "!==", instead: "write !=, as in status!=500"},
	{text: "<>", instead: "write !=, as in status!=500"},
	{text: "=>", instead: "write >=, as in ms>=250"},
	{text: "=<", instead: "write <=, as in ms<=250"},
	{text: "=~", instead: "there are no regular expressions, but message~timeout finds a text"},
	{text: "!~", instead: "~ can't be negated, but != can exclude a whole text, as in level!=debug"},
	{text: "==", operator: Equal},
	{text: "!=", operator: Unequal},
	{text: "<=", operator: LessOrEqual},
	{text: ">=", operator: GreaterOrEqual},
	{text: "=", operator: Equal},
	{text: "<", operator: Less},
	{text: ">", operator: Greater},
	{text: "~", operator: Contains},
}

// Condition is a parsed condition, such as status>=500.
type Condition struct {
	Field    Field
	Operator Operator
	// Operand is the right side without its quotes and escapes. Quoted means that it had quotes.
	Operand string
	Quoted  bool
	// Name is the left side without its quotes and escapes. QuotedName means that it had quotes.
	Name       string
	QuotedName bool
}

// WrittenName returns the left side as its author would write it.
func (c *Condition) WrittenName() string {
	if c.QuotedName {
		return quote(c.Name)
	}
	return c.Name
}

// String returns the condition in its usual spelling.
func (c *Condition) String() string {
	name, operator, operand := c.WrittenName(), c.Operator.String(), c.Operand
	if c.Quoted {
		operand = quote(operand)
	}
	switch {
	case c.Operator == Absent:
		return "!" + name
	case c.Operator == Present:
		return name
	case c.needsSpaces():
		return name + " " + operator + " " + operand
	}
	return name + operator + operand
}

// needsSpaces reports whether the operator could otherwise merge with one of its sides.
func (c *Condition) needsSpaces() bool {
	switch {
	case c.Operator == Equal && !c.QuotedName && strings.HasSuffix(c.Name, "!"): // as in !=
		return true
	case c.Quoted:
		return false
	case c.Operator == Contains && c.Name[0] == '/': // as in a pointer's escape ~1
		return true
	}
	return strings.IndexAny(c.Operand, "=<>~") == 0
}

// quote returns a text as a JSON string.
func quote(text string) string {
	var quoted strings.Builder
	e := json.NewEncoder(&quoted)
	e.SetEscapeHTML(false)
	_ = e.Encode(text) // a string always has an encoding
	return strings.TrimSuffix(quoted.String(), "\n")
}

// conditionParser reads a condition from left to right.
type conditionParser struct {
	text string
	at   int
}

// ParseCondition parses a condition. The error names the problem and the remedy.
func ParseCondition(text string) (c Condition, err error) {
	if !utf8.ValidString(text) {
		return c, errors.New("the condition isn't valid UTF-8")
	}
	p := conditionParser{text: text}
	p.skipSpaces()
	start := p.at
	if _, isOperator := p.operator(); !isOperator && strings.HasPrefix(p.rest(), "!") {
		c.Operator = Absent
		p.at++
	}
	if err = p.field(&c); err != nil {
		return c, err
	}
	if p.rest() == "" {
		return c, nil
	}
	s, ok := p.operator()
	switch {
	case !ok:
		return c, p.errorAt(p.at, `an operator must follow the quoted field, as in "unit price">=10`)
	case s.instead != "":
		return c, p.errorAt(p.at, "%s isn't an operator; %s. If a value starts with %s, put it in double quotes",
			s.text, s.instead, s.text[len(s.text)-1:])
	case c.Operator == Absent:
		return c, p.errorAt(start,
			"! can't negate a comparison; write status!=500, or !status if the field must be missing")
	}
	c.Operator = s.operator
	p.at += len(s.text)
	p.skipSpaces()
	c.Operand, c.Quoted, err = p.operand(s)
	return c, err
}

func (p *conditionParser) rest() string { return p.text[p.at:] }

func (p *conditionParser) skipSpaces() { p.at = len(p.text) - len(strings.TrimLeft(p.rest(), " ")) }

func (p *conditionParser) errorAt(at int, format string, args ...any) error {
	return fmt.Errorf("at character %d, %s", utf8.RuneCountInString(p.text[:at])+1, fmt.Sprintf(format, args...))
}

// operator returns the operator that comes next, without moving past it.
func (p *conditionParser) operator() (s spelling, ok bool) {
	for _, s := range spellings {
		if strings.HasPrefix(p.rest(), s.text) {
			return s, true
		}
	}
	return spelling{}, false
}

// field reads the left side and the spaces around it into c.
func (p *conditionParser) field(c *Condition) (err error) {
	p.skipSpaces()
	start, isPointer := p.at, strings.HasPrefix(p.rest(), "/")
	c.QuotedName = strings.HasPrefix(p.rest(), `"`)
	if c.QuotedName {
		if c.Name, err = p.quoted(); err != nil {
			return err
		}
	} else {
		for ; p.at < len(p.text); p.at++ {
			if _, ok := p.operator(); ok && (!isPointer || !isPointerEscape(p.rest())) {
				break
			}
		}
		c.Name = strings.TrimRight(p.text[start:p.at], " ")
	}
	if c.Name == "" {
		return p.errorAt(start, "the field is missing; a condition looks like status=500, ms>250 or message~timeout")
	}
	if c.Field, err = ParseField(c.Name); err != nil {
		return p.errorAt(start, "%v", err)
	}
	// In quotes and in a pointer, brackets are only part of a name.
	if !c.QuotedName && !isPointer && listStep.MatchString(c.Name) {
		c.Field.Origin = InList
	}
	p.skipSpaces()
	return nil
}

// operand reads the right side of an operator.
func (p *conditionParser) operand(s spelling) (text string, quoted bool, err error) {
	if p.rest() == "" && s.operator != Equal && s.operator != Unequal {
		// This is usually a shell variable that isn't set. The condition would match nearly all
		// events, or none.
		return "", false, p.errorAt(p.at,
			`a value must follow %s, as in ms>250 or message~timeout; write "" for the empty text`, s.text)
	}
	if !strings.HasPrefix(p.rest(), `"`) {
		return p.rest(), false, nil
	}
	if text, err = p.quoted(); err != nil {
		return "", false, err
	}
	p.skipSpaces()
	if p.rest() != "" {
		return "", false, p.errorAt(p.at,
			`nothing can follow the quoted value; give each condition separately, as in level="error"`)
	}
	return text, true, nil
}

// quoted reads a JSON string.
func (p *conditionParser) quoted() (text string, err error) {
	end, _ := stringEnd([]byte(p.text), p.at+1)
	if end == len(p.text) {
		return "", p.errorAt(p.at, `the quote is never closed; close it, as in message="timed out"`)
	}
	if err := json.Unmarshal([]byte(p.text[p.at:end+1]), &text); err != nil {
		return "", p.errorAt(p.at,
			`the quoted text isn't a JSON string; escape backslashes and control characters, as in path="C:\\temp"`)
	}
	p.at = end + 1
	return text, nil
}
