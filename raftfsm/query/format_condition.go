package query

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"
)

type operator uint8

const (
	present operator = iota
	absent
	equal
	unequal
	less
	lessOrEqual
	greater
	greaterOrEqual
	contains
)

// String returns the usual spelling of an operator that has two sides.
func (o operator) String() string {
	return [...]string{
		equal: "=", unequal: "!=", less: "<", lessOrEqual: "<=", greater: ">", greaterOrEqual: ">=", contains: "~",
	}[o]
}

// isNegative reports whether the operator holds for a missing field.
func (o operator) isNegative() bool { return o == absent || o == unequal }

func (o operator) isOrder() bool { return less <= o && o <= greaterOrEqual }

// spelling is one way to write an operator.
type spelling struct {
	text     string
	operator operator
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
	{text: "==", operator: equal},
	{text: "!=", operator: unequal},
	{text: "<=", operator: lessOrEqual},
	{text: ">=", operator: greaterOrEqual},
	{text: "=", operator: equal},
	{text: "<", operator: less},
	{text: ">", operator: greater},
	{text: "~", operator: contains},
}

// condition is a parsed condition, such as status>=500.
type condition struct {
	field    field
	operator operator
	// operand is the right side without its quotes and escapes. quoted means that it had quotes.
	operand string
	quoted  bool
	// name is the left side without its quotes and escapes. quotedName means that it had quotes.
	name       string
	quotedName bool
}

// writtenName returns the left side as its author would write it.
func (c *condition) writtenName() string {
	if c.quotedName {
		return quote(c.name)
	}
	return c.name
}

// String returns the condition in its usual spelling.
func (c *condition) String() string {
	switch {
	case c.operator == absent:
		return "!" + c.writtenName()
	case c.operator == present:
		return c.writtenName()
	case c.quoted:
		return c.writtenName() + c.operator.String() + quote(c.operand)
	case strings.IndexAny(c.operand, "=<>~") == 0 || c.operator == contains && c.name[0] == '/':
		return c.writtenName() + " " + c.operator.String() + " " + c.operand // else they could merge
	}
	return c.writtenName() + c.operator.String() + c.operand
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

func parseCondition(text string) (c condition, err error) {
	if !utf8.ValidString(text) {
		return c, errors.New("the condition isn't valid UTF-8")
	}
	p := conditionParser{text: text}
	p.skipSpaces()
	start := p.at
	if _, isOperator := p.operator(); !isOperator && strings.HasPrefix(p.rest(), "!") {
		c.operator = absent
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
	case c.operator == absent:
		return c, p.errorAt(start,
			"! can't negate a comparison; write status!=500, or !status if the field must be missing")
	}
	c.operator = s.operator
	p.at += len(s.text)
	p.skipSpaces()
	c.operand, c.quoted, err = p.operand(s)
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
func (p *conditionParser) field(c *condition) (err error) {
	p.skipSpaces()
	start, isPointer := p.at, strings.HasPrefix(p.rest(), "/")
	c.quotedName = strings.HasPrefix(p.rest(), `"`)
	if c.quotedName {
		if c.name, err = p.quoted(); err != nil {
			return err
		}
	} else {
		for ; p.at < len(p.text); p.at++ {
			if _, ok := p.operator(); ok && (!isPointer || !isPointerEscape(p.rest())) {
				break
			}
		}
		c.name = strings.TrimRight(p.text[start:p.at], " ")
	}
	if c.name == "" {
		return p.errorAt(start, "the field is missing; a condition looks like status=500, ms>250 or message~timeout")
	}
	if c.field, err = parseField(c.name); err != nil {
		return p.errorAt(start, "%v", err)
	}
	// In quotes and in a pointer, brackets are only part of a name.
	if !c.quotedName && !isPointer && listStep.MatchString(c.name) {
		c.field.origin = inList
	}
	p.skipSpaces()
	return nil
}

// operand reads the right side of an operator.
func (p *conditionParser) operand(s spelling) (text string, quoted bool, err error) {
	if p.rest() == "" && s.operator != equal && s.operator != unequal {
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
