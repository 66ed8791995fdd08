package schema

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// maxWarnings limits the warnings about one schema, and also its mistakes.
const maxWarnings = 20

// Warnings returns the places where a valid schema probably doesn't check what its author thinks. The Value
// of a warning is a pointer into the document. The errors of [Vet] aren't among the warnings.
func Warnings(document []byte) []oncelog.Warning { return lint(document).found }

// Vet returns an [*oncelog.ValidationError] if a new schema is invalid, or if a part of it is surely meant to check
// something, but doesn't. [Compile] accepts such parts, because stored schemas may have them.
func Vet(document []byte) error {
	if _, err := Compile(document); err != nil {
		return err
	}
	if mistakes := lint(document).mistakes; len(mistakes) > 0 {
		return &oncelog.ValidationError{Fields: mistakes, What: "schema"}
	}
	return nil
}

func lint(document []byte) (l linter) {
	doc, all, faults := newBareChecker().compile(document)
	if faults != nil {
		return l
	}
	l = linter{doc: doc, leadsOn: make(map[string]bool)}
	for _, s := range all {
		for path := pathOf(s); len(path) > 0 && !l.leadsOn[pointer(path)]; path = path[:len(path)-1] {
			l.leadsOn[pointer(path)] = true
		}
	}
	for _, s := range all {
		l.lint(s)
	}
	slices.SortStableFunc(l.found, func(a, b oncelog.Warning) int { return cmp.Compare(a.Value, b.Value) })
	slices.SortStableFunc(l.mistakes, func(a, b oncelog.FieldError) int { return cmp.Compare(a.Pointer, b.Pointer) })
	l.found = l.found[:min(len(l.found), maxWarnings)]
	l.mistakes = l.mistakes[:min(len(l.mistakes), maxWarnings)]
	return l
}

// linter collects the warnings about a document, and its mistakes.
type linter struct {
	doc any
	// leadsOn has the pointers that lead to a subschema. A $ref can lead into a member with any name.
	leadsOn  map[string]bool
	found    []oncelog.Warning
	mistakes []oncelog.FieldError
}

func (l *linter) warn(path []string, detail string) {
	l.found = append(l.found, oncelog.Warning{Code: oncelog.WarnDoubtful, Parameter: "schema", Value: pointer(path), Detail: detail})
}

func (l *linter) reject(path []string, detail string) {
	l.mistakes = append(l.mistakes, oncelog.FieldError{Pointer: pointer(path), Detail: detail})
}

func (l *linter) lint(s *jsonschema.Schema) {
	path, written := slices.Clip(pathOf(s)), keywordsOf(s, l.doc)
	if len(path) == 0 {
		isSchema := l.lintRoot(s, written)
		if !isSchema {
			return // Warnings about its single keywords would only distract.
		}
	}
	for name := range written {
		k, known := keywords[name]
		switch at := append(path, name); {
		case known && !k.note:
			if reason := whyIgnored(s, written, name); reason != "" {
				l.warn(at, "checks nothing"+reason)
			}
		case !known && !strings.HasPrefix(name, "x-") && !l.leadsOn[pointer(at)]:
			l.lintUnknown(s, written, at)
		}
	}
	if hasEmptyEnum(s, l.doc) {
		l.warn(append(path, "enum"), "is empty, so it rejects every value")
	}
	// Most keywords in this place make the schema invalid, but these can be false, which is a subschema.
	for _, name := range []string{"additionalProperties", "unevaluatedProperties"} {
		if member := s.Properties[name]; member != nil && member.Bool != nil {
			l.warn(append(path, "properties", name), `is the name of a field here; move it out of "properties"`)
		}
	}
}

// lintRoot notes if the document as a whole isn't a schema for payloads. It reports whether the
// document is a schema at all.
func (l *linter) lintRoot(s *jsonschema.Schema, written map[string]any) bool {
	if s.Types != nil && !slices.Contains(s.Types.ToStrings(), "object") {
		l.warn([]string{"type"}, "rejects every event, because a payload is always an object")
	}
	if s.Properties["payload"] != nil && (s.Properties["event_id"] != nil || s.Properties["topic"] != nil) {
		l.warn([]string{"properties", "payload"}, "suggests a schema for whole events, but it only applies to payloads")
	}
	for name := range written {
		// A file from a registry of schemas has a "type" or a "format" of its own, but these alone check no field.
		if k, known := keywords[name]; known && !k.note && name != "type" && name != "format" {
			return true
		}
	}
	inner := find(written, func(_ string, value any) bool {
		members, _ := value.(map[string]any)
		if text, ok := value.(string); ok {
			_ = json.Unmarshal([]byte(text), &members) // Registries keep a schema in a string.
		}
		_, hasRequired := members["required"].([]any)
		return hasRequired || members["properties"] != nil || members["$schema"] != nil
	})
	// A field that is described outside "properties" can contain a schema too, but is a different mistake.
	// A note can contain anything.
	if inner == nil || isNote(inner[0]) || written["type"] == "object" && len(inner) == 1 {
		return true
	}
	detail := "the document checks nothing, but contains a schema at " + pointer(inner) + "; set only that part"
	if len(inner) > 1 { // It's one of several definitions, and may need the others.
		detail += fmt.Sprintf(`, or add "$ref": "#%s"`, pointer(inner))
	}
	l.reject(nil, detail)
	return false
}

// isNote reports whether a keyword's value is only for people, even if it looks like a schema.
func isNote(name string) bool {
	return strings.HasPrefix(name, "x-") || name == "examples" || name == "example" || name == "default"
}

// whyIgnored returns the end of a sentence about a keyword that has no effect where it is, or "".
func whyIgnored(s *jsonschema.Schema, written map[string]any, name string) string {
	k := keywords[name]
	switch {
	case s.DraftVersion < k.since:
		return fmt.Sprintf(` in draft %d; name a later draft in "$schema"`, s.DraftVersion)
	case k.until != 0 && s.DraftVersion > k.until:
		return fmt.Sprintf(` in draft %d; use "prefixItems" and "items"`, s.DraftVersion)
	case onlyRefers(s) && name != "$ref" && name != "type": // Generators often repeat the type.
		return fmt.Sprintf(` next to "$ref" in draft %d; put both into an "allOf"`, s.DraftVersion)
	case k.needs != nil && !slices.ContainsFunc(k.needs, func(other string) bool { return written[other] != nil }):
		return fmt.Sprintf(` without "%s" next to it`, strings.Join(k.needs, `" or "`))
	case k.of != "" && !allows(s, k.of):
		return fmt.Sprintf(", because it's only for %ss, and the value %s", k.of, mustBe(s.Types.ToStrings()))
	case name == "format" && s.Format == nil && allows(s, "string"): // Tools mark numbers as int64 or double.
		format, _ := written[name].(string)
		if meant := query.Closest(format, formats); meant != "" {
			return fmt.Sprintf(", because the format is unknown; did you mean %q?", meant)
		}
		return `, because the format is unknown; use "pattern" instead`
	}
	return ""
}

// allows reports whether the keyword type of a subschema lets values of a type pass.
func allows(s *jsonschema.Schema, name string) bool {
	if s.Types == nil || s.Types.IsEmpty() {
		return true
	}
	types := s.Types.ToStrings()
	return slices.Contains(types, name) || name == "number" && slices.Contains(types, "integer")
}

// lintUnknown guesses what an unknown keyword was meant to be. Generators and people add notes under all kinds of
// names, so it only rejects a field or a misspelled check.
func (l *linter) lintUnknown(s *jsonschema.Schema, written map[string]any, at []string) {
	const (
		ignored = "isn't a keyword, so it checks nothing; "
		move    = `describe a field within "properties", and begin the name of a note with "x-"`
	)
	name := at[len(at)-1]
	meant := query.Closest(name, keywordNames)
	switch {
	case hints[name] != "":
		l.warn(at, ignored+hints[name])
	case habits[name] != "":
		l.reject(at, ignored+habits[name])
	case describesField(written[name]):
		l.reject(at, ignored+move)
	case meant == "":
		l.warn(at, ignored+move)
	case isMisspelled(s, written, name, meant):
		l.reject(at, ignored+fmt.Sprintf("did you mean %q?", meant))
	default:
		l.warn(at, ignored+fmt.Sprintf("did you mean %q?", meant))
	}
}

// isMisspelled reports whether a name that resembles a keyword stands where that keyword would check something.
func isMisspelled(s *jsonschema.Schema, written map[string]any, name, keyword string) bool {
	k := keywords[keyword]
	if k.note || written[keyword] != nil || k.of != "" && !allows(s, k.of) {
		return false
	}
	// Tools mark their own names, as in "@type". And words such as "note" or "cost" are too close to short keywords.
	if strings.ContainsAny(name[:1], "$@_") || keyword == "not" || keyword == "const" {
		return false
	}
	_, isText := written[name].(string)
	return !isText || slices.Contains(textKeywords, keyword)
}

// describesField reports whether a value looks like the schema of a field.
func describesField(value any) bool {
	members, _ := value.(map[string]any)
	name, _ := members["type"].(string)
	_, hasEnum := members["enum"].([]any)
	return slices.Contains(typeNames, name) || hasEnum || members["$ref"] != nil
}
