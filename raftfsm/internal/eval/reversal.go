package eval

import (
	"maps"
	"slices"
	"strconv"
	"strings"
)

// sumSlots returns the slots of the meter's sums: its own, if it has one, and then those in Also.
func (p *plan) sumSlots() (slots []int) {
	if len(p.inputs) > 0 {
		slots = append(slots, p.inputs[0].slot)
	}
	for _, e := range p.extras {
		if e.function == sum {
			slots = append(slots, e.slot)
		}
	}
	return slots
}

// ReadSums is like [Gauge.Read], and also returns what the event adds to the meter's Sum, if it has one, and to each sum
// in Also. sums is nil if the event doesn't meet the conditions, or is left out because of an overlong text.
func (m *MeterPlan) ReadSums(e *Event) (r Reading, sums []Amount) {
	g := m.idleGauge()
	defer m.gauges.Put(g)
	if !g.Read(e, &r) || r.Overlong != NoField {
		return r, nil
	}
	for _, slot := range m.plan.sumSlots() {
		number, _ := g.amountAt(slot)
		sums = append(sums, Amount{number})
	}
	return r, sums
}

// Reversal builds a payload that takes back an event's amounts. The payload has the original's shape, but only the
// values that the meters need. For a meter that sums data.usd by data.customer:
//
//	{"data":{"customer":"acme","prompt":"Hi","usd":5},"ms":80}  becomes  {"data":{"customer":"acme","usd":-5}}
//
// Meters can contradict each other, so the caller must check the result with [MeterPlan.ReadSums].
type Reversal struct {
	Original *Event

	needs []need
	// added has the members that the original lacks, by their names.
	added map[string]string
	// lookup only walks through objects.
	lookup lookup
}

// need is a value of the original that its reversal needs.
type need struct {
	origin Origin
	// rest is the path to the value, with a separator before each name. It's "" at the value itself.
	rest string
	// amount replaces the value, unless it's "".
	amount string
	// onlyPresence means that an object or a list needn't have its contents.
	onlyPresence bool
}

// Reverse adds what a meter with these conditions needs to lose the sums, in the original's group.
func (r *Reversal) Reverse(m *MeterPlan, where []string, sums []Amount) {
	p := m.plan
	for _, slot := range p.by {
		r.add(p.fields.list[slot], need{})
	}
	for _, text := range where {
		// A missing field meets a negative condition, even if the condition was added because of the original.
		if c, _ := ParseCondition(text); !c.Operator.IsNegative() {
			r.add(c.Field, need{onlyPresence: c.Operator == Present})
		}
	}
	g := m.idleGauge()
	defer m.gauges.Put(g)
	g.filter.load(r.Original)
	for i, slot := range p.sumSlots() {
		r.negate(g, slot, sums[i])
	}
}

// negate adds the opposite of an amount. It uses the name that the amount has in the original, because another meter
// may read the other names.
func (r *Reversal) negate(g *Gauge, own int, amount Amount) {
	opposite := Amount{}.Minus(amount).String()
	for _, a := range slices.Concat(g.plan.aliases, []alias{{own, own}}) {
		value, isNumber := g.filter.values[a.slot].Amount()
		if a.amount == own && isNumber && value.Compare(amount) == 0 {
			r.add(g.plan.fields.list[a.slot], need{amount: opposite})
			return
		}
	}
	// Unless the original had no amount, the meter has since lost the alias that it was read with.
	switch field := g.plan.fields.list[own]; {
	case amount.IsZero():
	case g.filter.values[own].Kind != Unseen:
		r.add(field, need{amount: opposite})
	case field.Origin == AtDottedPath:
		if r.added == nil {
			r.added = make(map[string]string)
		}
		r.added[field.Path] = opposite
	}
}

// Exclude adds a value because of which the original fails a negative condition, if there is one. Any other condition
// already excludes a payload without its field.
func (r *Reversal) Exclude(where []string) {
	for _, text := range where {
		c, _ := ParseCondition(text)
		filter, err := NewFilter([]string{text}, nil)
		if err == nil && c.Operator.IsNegative() && c.Field.Origin >= AtDottedPath && !filter.Match(r.Original) {
			r.add(c.Field, need{onlyPresence: c.Operator == Absent})
			return
		}
	}
}

func (r *Reversal) add(f Field, n need) {
	if f.Origin < AtDottedPath {
		return
	}
	n.origin = f.Origin
	n.rest = "." + f.Path
	if f.Origin == AtPointer {
		n.rest = "/" + f.Path
	}
	r.needs = append(r.needs, n)
}

// Payload returns the JSON for the calls so far.
func (r *Reversal) Payload() []byte {
	members := r.neededMembers(r.Original.Payload, r.needs)
	for _, name := range slices.Sorted(maps.Keys(r.added)) {
		members = append(members, quote(name)+":"+r.added[name])
	}
	return []byte("{" + strings.Join(members, ",") + "}")
}

// needed returns the JSON of what is needed of a value, or "" if that is nothing.
func (r *Reversal) needed(value []byte, needs []need) string {
	if len(needs) == 0 {
		return ""
	}
	var isNeeded, isWhole bool
	for _, n := range needs {
		switch {
		case n.rest != "":
		case n.amount != "" && value[0] == '"':
			return quote(n.amount)
		case n.amount != "":
			return n.amount
		default:
			isNeeded = true
			isWhole = isWhole || !n.onlyPresence
		}
	}
	var parts []string
	switch {
	case !isWhole && value[0] == '{':
		parts = r.neededMembers(value, needs)
	case !isWhole && value[0] == '[':
		parts = r.neededElements(value, needs)
	case isNeeded:
		return string(value)
	}
	if len(parts) == 0 && !isNeeded {
		return ""
	}
	return string(value[:1]) + strings.Join(parts, ",") + string(value[len(value)-1:])
}

func (r *Reversal) neededMembers(object []byte, needs []need) (members []string) {
	for name, member := range r.lookup.membersOf(object) {
		inner := follow(needs, func(n need) (string, bool) { return n.afterName(string(name)) })
		if text := r.needed(member, inner); text != "" {
			members = append(members, quote(string(name))+":"+text)
		}
	}
	return members
}

func (r *Reversal) neededElements(list []byte, needs []need) (elements []string) {
	for i, element := range Elements(list) {
		text := r.needed(element, follow(needs, func(n need) (string, bool) { return n.afterIndex(i) }))
		if text == "" {
			continue
		}
		for len(elements) < i {
			elements = append(elements, "null") // It counts as missing, and keeps the next element at its index.
		}
		elements = append(elements, text)
	}
	return elements
}

// follow returns the needs whose paths take a step, without that step. If a step only matches the start of a name, the
// rest begins without a separator, and leads nowhere.
func follow(needs []need, step func(need) (rest string, ok bool)) (inner []need) {
	for _, n := range needs {
		if rest, ok := step(n); ok {
			n.rest = rest
			inner = append(inner, n)
		}
	}
	return inner
}

var pointerName = strings.NewReplacer("~", "~0", "/", "~1")

func (n need) afterName(name string) (rest string, ok bool) {
	if n.origin == AtPointer {
		return strings.CutPrefix(n.rest, "/"+pointerName.Replace(name))
	}
	return strings.CutPrefix(n.rest, "."+name)
}

func (n need) afterIndex(i int) (rest string, ok bool) {
	if n.origin == AtPointer {
		return n.afterName(strconv.Itoa(i))
	}
	index, rest, ok := cutIndex(n.rest)
	return rest, ok && n.origin == InList && (index == i || index == everyElement)
}
