package schema

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
	"slices"
	"strings"

	"github.com/santhosh-tekuri/jsonschema/v6"
	"github.com/santhosh-tekuri/jsonschema/v6/kind"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/english"
)

// maxFaults limits the faults of one payload or schema.
const maxFaults = 100

// faultList collects the faults of a payload, or of a schema.
type faultList struct {
	faults []oncelog.FieldError
	// tags is set for a payload.
	tags tags
	// doc is set for a schema, and base is the path in it of the part that was checked.
	doc  any
	base []string
}

// of turns the library's tree of errors into a sorted list.
func (l *faultList) of(mismatch *jsonschema.ValidationError) []oncelog.FieldError {
	l.collect(mismatch)
	slices.SortFunc(l.faults, func(a, b oncelog.FieldError) int {
		return cmp.Or(cmp.Compare(a.Pointer, b.Pointer), cmp.Compare(a.Detail, b.Detail))
	})
	return slices.Compact(l.faults)
}

// add adds a fault of the value at a path, or of each of the given members of that value.
func (l *faultList) add(path []string, detail string, members ...string) {
	if members == nil && len(l.faults) < maxFaults {
		l.faults = append(l.faults, oncelog.FieldError{Pointer: pointer(l.base) + pointer(path), Detail: detail})
	}
	for _, name := range members[:min(len(members), maxFaults-len(l.faults))] {
		l.add(append(slices.Clip(path), name), detail)
	}
}

func (l *faultList) collect(e *jsonschema.ValidationError) {
	if len(l.faults) == maxFaults {
		return
	}
	path := e.InstanceLocation
	switch k := e.ErrorKind.(type) {
	case *kind.Schema, *kind.Group, *kind.Reference, *kind.AllOf:
		for _, cause := range e.Causes {
			l.collect(cause)
		}
	case *kind.AnyOf:
		l.collectAlternatives(e, "must match one of the alternatives in anyOf")
	case *kind.OneOf:
		l.collectAlternatives(e, "must match exactly one of the alternatives in oneOf")
	case *kind.Required:
		l.add(path, "is required", k.Missing...)
	case *kind.Dependency:
		l.add(path, fmt.Sprintf("is required together with %q", clip(k.Prop)), k.Missing...)
	case *kind.DependentRequired:
		l.add(path, fmt.Sprintf("is required together with %q", clip(k.Prop)), k.Missing...)
	case *kind.AdditionalProperties:
		l.add(path, string(errNotAllowed), k.Properties...)
	case *kind.PropertyNames:
		l.collectName(e, k.Property)
	default:
		l.add(path, describe(k))
	}
}

// collectName adds the fault of a member's name. The library doesn't copy the path of this error, and
// overwrites it as it continues.
func (l *faultList) collectName(e *jsonschema.ValidationError, name string) {
	// In a schema, the names with a rule are the patterns of patternProperties.
	path := find(l.doc, func(keyword string, value any) bool {
		_, has := membersOf(value)[name]
		return keyword == "patternProperties" && has
	})
	if path != nil && len(e.Causes) > 0 {
		l.faults = append(l.faults, faultAt(pointer(append(path, name)), "%s", describe(e.Causes[0].ErrorKind))...)
		return
	}
	l.add(nil, fmt.Sprintf("contains the name %q, which propertyNames doesn't allow", clip(name)))
}

// describe returns the detail for a keyword that a single value fails.
func describe(k jsonschema.ErrorKind) string {
	switch k := k.(type) {
	case *kind.Format:
		if errors.As(k.Err, new(violation)) || errors.As(k.Err, new(wrongType)) || errors.As(k.Err, new(wrongValue)) {
			return k.Err.Error()
		}
		return "must have the format " + k.Want
	case *kind.Type: // only the schemas of the drafts have no guards
		return mustBe(k.Want)
	case *kind.Enum:
		return "must be one of " + listed(k.Want)
	case *kind.Pattern:
		return "must match the pattern " + clip(k.Want)
	case *kind.Minimum:
		return "must be at least " + decimal(k.Want)
	case *kind.Maximum:
		return "must be at most " + decimal(k.Want)
	case *kind.ExclusiveMinimum:
		return "must be more than " + decimal(k.Want)
	case *kind.ExclusiveMaximum:
		return "must be less than " + decimal(k.Want)
	case *kind.MultipleOf:
		return "must be a multiple of " + decimal(k.Want)
	case *kind.MinLength:
		return "must have at least " + english.Count(k.Want, "character")
	case *kind.MaxLength:
		return "must have at most " + english.Count(k.Want, "character")
	case *kind.MinItems:
		return "must have at least " + english.Count(k.Want, "item")
	case *kind.MaxItems:
		return "must have at most " + english.Count(k.Want, "item")
	case *kind.MinProperties:
		return "must have at least " + english.Count(k.Want, "field")
	case *kind.MaxProperties:
		return "must have at most " + english.Count(k.Want, "field")
	case *kind.Not:
		return "must not match the schema in not"
	case *kind.RefCycle:
		return "can't be checked, because the schema refers to itself in a loop"
	}
	return "doesn't meet the schema's " + strings.Join(k.KeywordPath(), "/")
}

// mustBe returns a detail such as "must be an integer or null".
func mustBe(types []string) string {
	articles := map[string]string{
		"object": "an ", "array": "an ", "integer": "an ", "string": "a ", "number": "a ", "boolean": "a ",
	}
	words := make([]string, len(types))
	for i, name := range types {
		words[i] = articles[name] + name
	}
	return "must be " + strings.Join(words, " or ")
}

// listed returns values of a schema as JSON, separated by commas.
func listed(values []any) string {
	var text strings.Builder
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false)
	for _, v := range values {
		_ = encoder.Encode(v) // v was decoded from JSON
	}
	return clip(strings.ReplaceAll(strings.TrimSpace(text.String()), "\n", ", "))
}

func decimal(r *big.Rat) string {
	digits, _ := r.FloatPrec()
	return clip(r.FloatString(digits))
}

// escaper escapes a name in a JSON pointer (RFC 6901, section 3).
var escaper = strings.NewReplacer("~", "~0", "/", "~1")

func pointer(path []string) string {
	var text strings.Builder
	for _, name := range path {
		text.WriteString("/" + escaper.Replace(clip(name)))
	}
	return text.String()
}

// maxClip is how many bytes of a text a message repeats.
const maxClip = 200

// clip shortens a text for a message.
func clip(text string) string {
	if len(text) <= maxClip {
		return text
	}
	return strings.ToValidUTF8(text[:maxClip], "") + "…"
}
