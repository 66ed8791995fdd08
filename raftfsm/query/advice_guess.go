package query

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/oncelog/oncelog/raftfsm/internal/eval"
)

// The functions in this file guess what the author of a query meant, from what a sample contains.

var (
	// anIndex matches a step into a list, however it's written: [], [0] or .0.
	anIndex      = regexp.MustCompile(`\[\d*\]|\.\d+\b`)
	bracketIndex = regexp.MustCompile(`\[\d+\]`)
	timeName     = regexp.MustCompile(`(?i)^(@?timestamp|time|ts|date|day|month|year|datetime|created(_?at)?)$`)
	ownFields    = []string{"topic", "source", "event_id"}
)

// generalPath returns a field as [sample.paths] would.
func generalPath(f eval.Field) string {
	switch f.Origin {
	case eval.InList:
		return bracketIndex.ReplaceAllString(f.Path, "[]")
	case eval.AtPointer:
		return anIndex.ReplaceAllString(f.Dotted(), "[]")
	default:
		return f.Path
	}
}

// guessField returns advice to add to a sentence about a field that isn't among the paths, or "".
func guessField(s *subject, paths []string) string {
	wanted := anIndex.ReplaceAllString(generalPath(s.Field), "")
	var same, nested string
	for _, path := range paths {
		// Of tags and tags[], the later one is what a condition needs.
		switch plain := anIndex.ReplaceAllString(path, ""); {
		case plain == wanted:
			same = path
		case (nested == "" || path == nested+"[]") && strings.HasSuffix(plain, "."+wanted):
			nested = path
		}
	}
	guess := same
	switch {
	case guess != "":
	case wanted == "id" && nested == "":
		return "; to select events by position, use after and before, and for the publisher's key, write event_id"
	case timeName.MatchString(wanted) && Closest(wanted, paths) == "":
		return "; for the event's own timestamp, use since, until and window"
	case strings.HasSuffix(wanted, ".length") && slices.Contains(paths, strings.TrimSuffix(wanted, ".length")+"[]"):
		return fmt.Sprintf("; a list has no length, but %s[2] requires a third element",
			strings.TrimSuffix(wanted, ".length"))
	case s.parameter != "where" && strings.Contains(wanted, ","):
		return "; give each field separately"
	case nested != "":
		guess = nested
	default:
		guess = Closest(generalPath(s.Field), slices.Concat(paths, ownFields))
		if guess == "" || slices.Contains(ownFields, guess) {
			return didYouMean(guess)
		}
	}
	if s.parameter != "where" && strings.Contains(guess, "[]") {
		return didYouMean(pointerTo(strings.ReplaceAll(guess, "[]", "[0]")))
	}
	return didYouMean(fieldAt(guess))
}

// fieldAt returns how to write the field at a path into the payload. Some paths would mean something else without
// a prefix, such as timestamp or payload.action.
func fieldAt(path string) string {
	if f, err := eval.ParseField(path); err == nil && f.Origin == eval.AtDottedPath && f.Path == path {
		return path
	}
	return "payload." + path
}

// misfitOfShape returns advice if a condition compares a whole list or object, or numbers as texts.
// Such a condition can match events, but not the ones that its author has in mind.
func misfitOfShape(c *eval.Condition, values []eval.Value) string {
	// An operand in JSON, and ~, look at the whole text on purpose.
	whole := c.QuotedName || c.Operator == eval.Contains || strings.IndexAny(c.Operand, "[{") == 0
	switch {
	case !whole && c.Field.Origin != eval.AtPointer && slices.ContainsFunc(values, isList):
		inList := *c
		inList.Name += "[]"
		if c.Name[0] == '/' {
			inList.Name = "payload." + c.Field.Path + "[]"
		}
		return fmt.Sprintf("%s is a list; to look at its elements, write %s", c.Name, inList.String())
	case !whole && all(values, isObject):
		return fmt.Sprintf("%s is an object; name one of its fields, as in %[1]s.id", c.Name)
	case c.Operator.IsOrder() && !c.Quoted && !IsNumeric(c.Operand) && all(values, isNumeric):
		return numbersAdvice(c)
	}
	return ""
}

func numbersAdvice(c *eval.Condition) string {
	return fmt.Sprintf("%s has numbers, but %q is a text; a value can't be a range, a pattern or another field",
		c.Name, c.Operand)
}

// misfitOfValue returns advice if a condition that matches none of its field's values nearly matches one,
// or has another type than all of them.
func misfitOfValue(c *eval.Condition, values []eval.Value) string {
	number, numeric := ParseAmount([]byte(c.Operand))
	isBoolean := func(v eval.Value) bool { return v.Kind == eval.Literal && (v.Raw[0] == 't' || v.Raw[0] == 'f') }
	switch {
	case c.Quoted || c.Operator == eval.Contains:
		return ""
	case all(values, isBoolean) && (c.Operator.IsOrder() || c.Operand != "true" && c.Operand != "false"):
		return fmt.Sprintf("%s is true or false; write %[1]s=true or %[1]s=false", c.WrittenName())
	case !numeric && all(values, func(v eval.Value) bool { return v.Kind == eval.Number }):
		return numbersAdvice(c)
	case c.Operator.IsOrder() && numeric && len(values) > 0 && !slices.ContainsFunc(values, isNumeric):
		return fmt.Sprintf("%s has texts such as %.40q, which a number never matches; to compare texts, "+
			"put the value in double quotes", c.Name, values[0].Raw)
	case c.Operator.IsOrder():
		return ""
	}
	for _, v := range values {
		other, isNumber := v.Amount()
		if strings.EqualFold(strings.TrimSpace(string(v.Raw)), c.Operand) ||
			numeric && isNumber && other.Minus(number).IsZero() {
			return fmt.Sprintf("texts must match exactly, and events have %q; if you mean your text, "+
				"put it in double quotes", v.Raw)
		}
	}
	return ""
}

func isList(v eval.Value) bool { return v.Kind == eval.Literal && v.Raw[0] == '[' }

func isObject(v eval.Value) bool { return v.Kind == eval.Literal && v.Raw[0] == '{' }

func isComposite(v eval.Value) bool { return isList(v) || isObject(v) }

func isNumeric(v eval.Value) bool {
	_, ok := v.Amount()
	return ok
}

// all reports whether there are values, and is returns true for each.
func all(values []eval.Value, is func(eval.Value) bool) bool {
	return len(values) > 0 && !slices.ContainsFunc(values, func(v eval.Value) bool { return !is(v) })
}

// didYouMean returns a question to add to a sentence, or "" without a guess.
func didYouMean(guess string) string {
	if guess == "" {
		return ""
	}
	return fmt.Sprintf("; did you mean %q?", guess)
}

// guessTopic returns the likely intention behind a topic that doesn't exist, or "".
func guessTopic(wrong string, names []string) string {
	// The command line splits a name at its commas, unless it's quoted.
	hasPart := func(name string) bool { return slices.Contains(strings.Split(name, ","), wrong) }
	if i := slices.IndexFunc(names, hasPart); i >= 0 {
		return names[i]
	}
	return Closest(wrong, names)
}

// guessPrefix is didYouMean for a pattern that matches none of the names.
func guessPrefix(pattern string, names []string) string {
	if plain := strings.TrimRight(pattern, ".*"); slices.Contains(names, plain) {
		return didYouMean(plain)
	}
	var patterns []string
	for _, name := range names {
		for n := min(len(name), len(pattern)); n >= max(1, len(pattern)-2); n-- {
			patterns = append(patterns, strings.ToValidUTF8(name[:n], "")+"*")
		}
	}
	return didYouMean(Closest(pattern, patterns))
}

// Closest returns the name that wrong is most likely a misspelling of, or "".
func Closest(wrong string, names []string) (best string) {
	typed := essenceOf(wrong)
	// A longer name may have more mistakes. Among short names, everything is one mistake away.
	limit := min(len(typed)/4, 2)
	if len(typed) > maxPathBytes {
		return ""
	}
	for _, name := range names {
		known := essenceOf(name)
		// Names that differ in a digit, such as line1 and line2, are siblings and not misspellings.
		if max(len(known)-len(typed), len(typed)-len(known)) > limit || digitsOf(name) != digitsOf(wrong) {
			continue
		}
		if d := editDistance(typed, known); d <= limit {
			best, limit = name, d-1
		}
	}
	return best
}

// essenceOf returns the letters and digits of a name in lowercase, so that userId equals user_id.
func essenceOf(name string) []rune {
	return slices.DeleteFunc([]rune(strings.ToLower(name)), func(r rune) bool {
		return !unicode.IsLetter(r) && !unicode.IsDigit(r)
	})
}

func digitsOf(name string) string {
	return string(slices.DeleteFunc([]rune(name), func(r rune) bool { return !unicode.IsDigit(r) }))
}

// editDistance returns how many characters must be inserted, deleted, replaced or swapped with their
// neighbor to turn a into b: the optimal string alignment distance.
func editDistance(a, b []rune) int {
	// These are the distances from three consecutive prefixes of a to each prefix of b.
	older, old, row := make([]int, len(b)+1), make([]int, len(b)+1), make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range a {
		older, old, row = old, row, older
		row[0] = i + 1
		for j := range b {
			row[j+1] = min(old[j+1], row[j], old[j]) + 1
			if a[i] == b[j] {
				row[j+1] = old[j]
			} else if i > 0 && j > 0 && a[i] == b[j-1] && a[i-1] == b[j] {
				row[j+1] = min(row[j+1], older[j-1]+1)
			}
		}
	}
	return row[len(b)]
}
