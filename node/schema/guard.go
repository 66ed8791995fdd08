package schema

import (
	"encoding/json"
	"fmt"
	"math/big"
	"slices"
	"strings"

	"github.com/santhosh-tekuri/jsonschema/v6"
)

// violation is a rule that a value breaks, as the detail of an [oncelog.FieldError].
type violation string

// Error returns the detail.
func (v violation) Error() string { return string(v) }

// wrongType is the violation of the keyword type.
type wrongType struct{ violation }

// wrongValue is the violation of an enum or a const.
type wrongValue struct{ violation }

// guard runs before the keywords of one subschema, and charges for them.
//
// It's installed as the subschema's format, which is the library's earliest hook. The keywords that
// the library would check before the format would escape the count, so the guard takes them over:
// false, type, const and enum. It also takes uniqueItems, for which the library can need quadratic
// time.
type guard struct {
	meter *meter
	// These are the costs for an object, for each of its members, for each item of an array, and for
	// comparing a number with the bounds.
	perObject, perMember, perItem, bounds int

	never     bool
	types     []string
	wrongType error
	choices   []choice
	unique    bool
	format    *jsonschema.Format
}

// choice is an enum or a const.
type choice struct {
	keys  map[string]bool
	other error
}

// install puts a guard in front of a subschema. tracks is set if the library has to track which
// members and items were evaluated.
func (m *meter) install(s *jsonschema.Schema, tracks bool) {
	g := &guard{meter: m, never: s.Bool != nil && !*s.Bool, unique: s.UniqueItems, format: s.Format, perMember: 3}
	g.perObject = 3 * (len(s.Required) + len(s.Dependencies) + len(s.DependentSchemas))
	for _, names := range s.DependentRequired {
		g.perObject += 3 * (1 + len(names))
	}
	for _, dependency := range s.Dependencies {
		names, _ := dependency.([]string)
		g.perObject += 3 * len(names)
	}
	if tracks {
		g.perMember, g.perItem = 16, 12
	}
	g.bounds = boundsCost(s)
	if s.Types != nil && !s.Types.IsEmpty() {
		g.types = s.Types.ToStrings()
		g.wrongType = wrongType{violation(mustBe(g.types))}
	}
	if s.Const != nil {
		g.choices = append(g.choices, m.newChoice("must be ", *s.Const))
	}
	if s.Enum != nil {
		g.choices = append(g.choices, m.newChoice("must be one of ", s.Enum.Values...))
	}
	if s.Format != nil && s.Format.Name == "regex" {
		g.format = &jsonschema.Format{Name: s.Format.Name, Validate: m.checkRegex}
	}
	s.Bool = nil
	s.Types = nil
	s.Const = nil
	s.Enum = nil
	s.UniqueItems = false
	s.Format = &jsonschema.Format{Name: "guard", Validate: g.check}
}

// boundsCost returns the steps for comparing a fraction with the numbers in a subschema.
func boundsCost(s *jsonschema.Schema) (steps int) {
	for _, bound := range []*big.Rat{s.Minimum, s.Maximum, s.ExclusiveMinimum, s.ExclusiveMaximum, s.MultipleOf} {
		if bound != nil {
			steps += 10 + (bound.Num().BitLen()+bound.Denom().BitLen())/2
		}
	}
	return steps
}

func (m *meter) newChoice(rule string, values ...any) choice {
	c := choice{keys: make(map[string]bool), other: wrongValue{violation(rule + listed(values))}}
	for _, v := range values {
		c.keys[string(m.appendKey(nil, v))] = true
	}
	return c
}

// check returns a [violation], a [wrongType], a [wrongValue] or nil.
func (g *guard) check(v any) error {
	g.meter.spend(g.cost(v))
	err := g.keywords(v)
	if err != nil {
		g.meter.spend(g.meter.visit) // the library keeps each error until the check ends
	}
	return err
}

// cost returns the steps that the library takes for a value, without its subschemas and patterns.
func (g *guard) cost(v any) int {
	steps := g.meter.visit
	switch v := v.(type) {
	case map[string]any:
		steps += g.perObject + g.perMember*len(v)
	case []any:
		steps += g.perItem * len(v)
	case string:
		steps += len(v) / 4
		if g.format != nil {
			steps += 20 + 2*len(v)
		}
	case json.Number:
		if g.bounds > 0 {
			steps += g.bounds + fractionCost(v)
		}
	}
	return steps
}

func (g *guard) keywords(v any) error {
	if g.never {
		return errNotAllowed
	}
	if g.types != nil && !g.hasType(v) {
		return g.wrongType
	}
	for _, c := range g.choices {
		if !c.keys[string(g.meter.appendKey(nil, v))] {
			return c.other
		}
	}
	if g.format != nil && g.format.Validate(v) != nil {
		return violation("must have the format " + g.format.Name)
	}
	if items, ok := v.([]any); ok && g.unique {
		return g.checkUnique(items)
	}
	return nil
}

const errNotAllowed violation = "is not allowed by the schema"

func (g *guard) hasType(v any) bool {
	if slices.Contains(g.types, typeOf(v)) {
		return true
	}
	n, ok := v.(json.Number)
	return ok && slices.Contains(g.types, "integer") && !strings.Contains(g.meter.exact(n), "/")
}

func (g *guard) checkUnique(items []any) error {
	seen := make(map[string]int)
	for i, item := range items {
		g.meter.spend(16)
		key := string(g.meter.appendKey(nil, item))
		if first, ok := seen[key]; ok {
			return violation(fmt.Sprintf("must have unique items, but items %d and %d are equal", first, i))
		}
		seen[key] = i
	}
	return nil
}
