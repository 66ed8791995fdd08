package definitions

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/pelletier/go-toml/v2"
	"github.com/pelletier/go-toml/v2/unstable"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
)

// Problem is a mistake in a file, or a reason why the cluster can't follow one of its lines.
type Problem struct {
	File   string `json:"file"`
	Line   int    `json:"line"`
	Detail string `json:"detail"`
}

func (p Problem) String() string { return fmt.Sprintf("%s:%d: %s", p.File, p.Line, p.Detail) }

// Problems is the error for a file with mistakes. It has one line for each.
type Problems []Problem

func (p Problems) Error() string { return strings.Join(cli.NamesOf(p, Problem.String), "\n") }

func (p Problems) sort() { slices.SortStableFunc(p, func(a, b Problem) int { return a.Line - b.Line }) }

// place is where a table or a key first appears in a file.
type place struct {
	file string
	line int
	keys map[string]*place
}

// of returns the place of a key in a table. A key that is missing, or in braces, has the line of its table.
func (p *place) of(key string) *place { return cmp.Or(p.keys[key], &place{file: p.file, line: p.line}) }

func (p *place) problem(format string, args ...any) Problem {
	return Problem{p.file, p.line, fmt.Sprintf(format, args...)}
}

// inOrder returns the keys of the table at this place, in the order of the file.
func (p *place) inOrder(values map[string]any) []string {
	return slices.SortedFunc(maps.Keys(values), func(a, b string) int {
		return cmp.Or(p.of(a).line-p.of(b).line, strings.Compare(a, b))
	})
}

// decode returns the values of a TOML file, and their places. examples shows some valid lines in the error for an invalid one.
func decode(file string, text []byte, examples string) (values map[string]any, root *place, err error) {
	err = toml.Unmarshal(text, &values)
	if bad, ok := errors.AsType[*toml.DecodeError](err); ok {
		number, _ := bad.Position()
		lines := strings.Split(string(text), "\n")
		return nil, nil, Problems{{file, number, explainSyntax(lines[min(number, len(lines))-1], err, examples)}}
	}
	if err != nil {
		return nil, nil, fmt.Errorf("%s: %w", file, err)
	}
	return values, placesOf(file, text), nil
}

// DecodeTOML decodes another kind of file in the same way as definitions. lineOf returns the line of a key within its tables. For
// invalid syntax, the error is [Problems], and may show examples, which are some valid lines.
func DecodeTOML(file string, text []byte, examples string) (values map[string]any, lineOf func(keys ...string) int, err error) {
	values, root, err := decode(file, text, examples)
	lineOf = func(keys ...string) int {
		at := root
		for _, key := range keys {
			at = at.of(key)
		}
		return at.line
	}
	return values, lineOf, err
}

func placesOf(file string, text []byte) *place {
	root := &place{file, 1, make(map[string]*place)}
	table, line, counted := root, 1, uint32(0)
	var parser unstable.Parser
	for parser.Reset(text); parser.NextExpression(); {
		expression, at := parser.Expression(), table
		isHeader := expression.Kind != unstable.KeyValue
		if isHeader {
			at = root
		}
		for parts := expression.Key(); parts.Next(); {
			name, offset := string(parts.Node().Data), parts.Node().Raw.Offset
			line += bytes.Count(text[counted:offset], []byte("\n"))
			counted = offset
			if at.keys[name] == nil {
				at.keys[name] = &place{file, line, make(map[string]*place)}
			}
			at = at.keys[name]
		}
		if isHeader {
			table = at
		}
	}
	return root
}

var (
	bareKey      = regexp.MustCompile(`^[\w-]+$`)
	unquotedName = regexp.MustCompile(`^\s*\[(\w+)[. ]([^"'\]]+)\]`)
	// unquotedValue only matches a bucket, or what is too short for a secret, even as a part of a path.
	unquotedValue = regexp.MustCompile(`^\s*([\w-]+)\s*[=:]\s*([\w.*:-]{1,24}|[\w.*/-]{1,24}|s3://[\w./-]+|(?:/[\w.-]{1,24})+)\s*(#.*)?$`)
)

// explainSyntax suggests a correction for a line that isn't TOML.
func explainSyntax(line string, err error, examples string) string {
	reason := strings.TrimPrefix(err.Error(), "toml: ")
	name, value := unquotedName.FindStringSubmatch(line), unquotedValue.FindStringSubmatch(line)
	switch {
	case !utf8.ValidString(line):
		return "this line isn't valid UTF-8; save the file as UTF-8"
	case strings.Contains(line, "\u00a0"):
		return "this line has a no-break space; replace it with an ordinary space"
	case strings.Contains(reason, "already"):
		return reason + "; remove one of the two"
	case strings.Contains(reason, "escape"):
		return reason + "; put a text with backslashes in 'single quotes'"
	case name != nil && !strings.Contains(line, header(name[1], name[2])):
		return "this isn't TOML; write " + header(name[1], name[2])
	case value != nil:
		return fmt.Sprintf("a text needs quotes; write %s = %s", value[1], quote(value[2]))
	}
	return fmt.Sprintf("this isn't TOML (%s); write lines such as %s", reason, examples)
}

// header returns the first line of a table.
func header(path ...string) string {
	return "[" + strings.Join(cli.NamesOf(path, func(name string) string {
		if bareKey.MatchString(name) {
			return name
		}
		return quote(name)
	}), ".") + "]"
}
