package schema

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// maxWarnings limits the warnings about one schema.
const maxWarnings = 20

// Warnings returns the places where a valid schema probably doesn't check what its author thinks. JSON
// Schema ignores whatever it doesn't understand, so a misspelled keyword is no error. The Value of a
// warning is a pointer into the document. An invalid schema has no warnings.
func Warnings(document []byte) []oncelog.Warning {
	doc, all, faults := newBareChecker().compile(document)
	if faults != nil {
		return nil
	}
	r := reviewer{doc: doc, leadsOn: make(map[string]bool)}
	for _, s := range all {
		for path := pathOf(s); len(path) > 0 && !r.leadsOn[pointer(path)]; path = path[:len(path)-1] {
			r.leadsOn[pointer(path)] = true
		}
	}
	for _, s := range all {
		r.review(s)
	}
	slices.SortStableFunc(r.found, func(a, b oncelog.Warning) int { return cmp.Compare(a.Value, b.Value) })
	return r.found[:min(len(r.found), maxWarnings)]
}

// reviewer collects the warnings about a document.
type reviewer struct {
	doc any
	// leadsOn has the pointers that lead to a subschema. A $ref can lead into a member with any name.
	leadsOn map[string]bool
	found   []oncelog.Warning
}

func (r *reviewer) warn(path []string, detail string) {
	w := oncelog.Warning{Code: oncelog.WarnDoubtful, Detail: detail}
	if len(path) > 0 {
		w.Parameter = "schema"
		w.Value = pointer(path)
	}
	r.found = append(r.found, w)
}

func (r *reviewer) review(s *jsonschema.Schema) {
	path, written := slices.Clip(pathOf(s)), keywordsOf(s, r.doc)
	if len(path) == 0 {
		isSchema := r.reviewRoot(s, written)
		if !isSchema {
			return // Warnings about its single keywords would only distract.
		}
	}
	for name, value := range written {
		k, known := keywords[name]
		switch at := append(path, name); {
		case known && !k.note:
			if reason := whyIgnored(s, written, name); reason != "" {
				r.warn(at, "checks nothing"+reason)
			}
		case !known && !strings.HasPrefix(name, "x-") && !r.leadsOn[pointer(at)]:
			r.warn(at, "isn't a keyword, so it checks nothing; "+remedyFor(name, value))
		}
	}
	if hasEmptyEnum(s, r.doc) {
		r.warn(append(path, "enum"), "is empty, so it rejects every value")
	}
	// Most keywords in this place make the schema invalid, but these can be false, which is a subschema.
	for _, name := range []string{"additionalProperties", "unevaluatedProperties"} {
		if member := s.Properties[name]; member != nil && member.Bool != nil {
			r.warn(append(path, "properties", name), `is the name of a field here; move it out of "properties"`)
		}
	}
}

// reviewRoot warns if the document as a whole isn't a schema for payloads. It reports whether the
// document is a schema at all.
func (r *reviewer) reviewRoot(s *jsonschema.Schema, written map[string]any) bool {
	if s.Types != nil && !slices.Contains(s.Types.ToStrings(), "object") {
		r.warn([]string{"type"}, "rejects every event, because a payload is always an object")
	}
	if s.Properties["payload"] != nil && (s.Properties["event_id"] != nil || s.Properties["topic"] != nil) {
		r.warn([]string{"properties", "payload"}, "suggests a schema for whole events, but it only applies to payloads")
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
	if inner == nil || written["type"] == "object" && len(inner) == 1 {
		return true
	}
	detail := "the document checks nothing, but contains a schema at " + pointer(inner) + "; set only that part"
	if len(inner) > 1 { // It's one of several definitions, and may need the others.
		detail += fmt.Sprintf(`, or add "$ref": "#%s"`, pointer(inner))
	}
	r.warn(nil, detail)
	return false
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

// remedyFor guesses what an unknown keyword was meant to be.
func remedyFor(name string, value any) string {
	if remedy, ok := habits[name]; ok {
		return remedy
	}
	members, _ := value.(map[string]any)
	isSchema := slices.ContainsFunc(slices.Collect(maps.Keys(members)), func(name string) bool {
		_, isText := members[name].(string)
		return name == "type" && isText || name == "enum" || name == "$ref"
	})
	if meant := query.Closest(name, keywordNames); meant != "" && !isSchema {
		return fmt.Sprintf("did you mean %q?", meant)
	}
	return `describe a field within "properties", and begin the name of a note with "x-"`
}
