package eval

import (
	"fmt"
	"slices"
	"strings"
)

// alias is one of [oncelog.Meter.Aliases]: the slots of an amount, and of another name for it.
type alias struct{ amount, slot int }

// addAliases parses the aliases of a valid meter, after its functions.
func (p *plan) addAliases(texts []string) error {
	for _, text := range texts {
		name, other, _ := strings.Cut(text, "=")
		amount, ok := p.slotOfAmount(name)
		if !ok {
			return &Error{"aliases", text, fmt.Sprintf("%s isn't the meter's sum or a field of its other functions, and only those "+
				"can have aliases; put the meter's own name first, and keep sending any other field under its old name", name)}
		}
		field, err := ParseField(other)
		if err != nil {
			return &Error{"aliases", text, err.Error()}
		}
		if field.Origin < AtDottedPath {
			return &Error{"aliases", text, "an alias must be a field of the payload; write payload." + other}
		}
		a := alias{amount, p.fields.add(field)}
		if a.slot == a.amount || slices.Contains(p.aliases, a) {
			return &Error{"aliases", text, "the amount already has this name; leave it out"}
		}
		p.aliases = append(p.aliases, a)
	}
	return nil
}

// slotOfAmount finds a field among those of a meter's functions.
func (p *plan) slotOfAmount(name string) (slot int, ok bool) {
	field, err := ParseField(name)
	if err != nil {
		return noSlot, false
	}
	slot = slices.Index(p.fields.list, field)
	isSum := len(p.inputs) > 0 && p.inputs[0].slot == slot
	return slot, isSum || slices.ContainsFunc(p.extras, func(e extra) bool { return e.slot == slot })
}

// slotsOfSum returns the slots of the meter's own sum. amountAt tries them in this order.
func (p *plan) slotsOfSum() (slots []int) {
	own := p.inputs[0].slot
	for _, a := range p.aliases {
		if a.amount == own {
			slots = append(slots, a.slot)
		}
	}
	return append(slots, own)
}

// amountAt returns the number that the current event has for the amount in a slot. An alias wins over the field itself,
// because clients merge a settlement into its estimate, which may still use the old name.
func (g *Gauge) amountAt(slot int) (_ decimal, ok bool) {
	for _, a := range g.plan.aliases {
		if a.amount != slot {
			continue
		}
		if number, ok := g.filter.values[a.slot].number(); ok {
			return number, true
		}
	}
	return g.filter.values[slot].number()
}
