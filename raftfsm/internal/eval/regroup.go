package eval

import (
	"bytes"
	"slices"
	"strings"

	"github.com/oncelog/oncelog"
)

// regrouping describes how a read adds up a meter's rows. Its numbers are indexes of the meter's fields.
//
// For a meter by customer, model and user, by=model&by=customer keeps 1 and 0, and distinct=user counts 2.
type regrouping struct {
	// kept has the fields of the result's groups, in the query's order.
	kept []int
	// counted has the fields whose distinct texts are counted, and countedNames how the query spells them.
	counted      []int
	countedNames []string
	// firstFunction and firstInput are the indexes in the result's plan for the first counted field.
	firstFunction, firstInput int
}

// regroupingOf returns nil if a query reads the meter's own groups.
func (m *MeterPlan) regroupingOf(q *oncelog.MeterQuery) (_ *regrouping, err error) {
	switch {
	case !q.Regroups():
		return nil, nil
	case q.Ungrouped && len(q.By) > 0:
		return nil, &Error{"by", "", "it selects fields to group by, and an ungrouped read has none; leave one of them out"}
	case q.Ungrouped && q.Top != 0:
		return nil, &Error{"top", "", "it keeps the largest groups, and an ungrouped read has none; leave one of them out"}
	case len(q.By) == 0 && q.Top != 0:
		return nil, &Error{"top", "", "it keeps the largest groups, and distinct without by has none; add by"}
	}
	g := &regrouping{countedNames: q.Distinct}
	if g.kept, err = m.indexesOf("by", q.By); err != nil {
		return nil, err
	}
	g.counted, err = m.indexesOf("distinct", q.Distinct)
	return g, err
}

// indexesOf returns which of the meter's fields a parameter names, in any of their spellings.
func (m *MeterPlan) indexesOf(parameter string, names []string) (indexes []int, err error) {
	for _, name := range names {
		field, err := ParseField(name)
		if err != nil {
			return nil, &Error{parameter, name, err.Error()}
		}
		i := m.indexOf(field)
		if i < 0 {
			return nil, &Error{parameter, name, m.whyNotAField(parameter, name)}
		}
		if slices.Contains(indexes, i) {
			return nil, &Error{parameter, name, "the field is given twice; name it once"}
		}
		indexes = append(indexes, i)
	}
	return indexes, nil
}

// indexOf returns the index of a field in the meter's by, or -1.
func (m *MeterPlan) indexOf(field Field) int {
	return slices.IndexFunc(m.plan.by, func(slot int) bool { return m.plan.fields.list[slot] == field })
}

func (m *MeterPlan) whyNotAField(parameter, name string) string {
	const scan = "use /aggregate or oncelog aggregate"
	if len(m.by) == 0 {
		return "the meter has no fields to group by; " + scan
	}
	known := "the meter only keeps " + strings.Join(m.by, ", ")
	if strings.Contains(name, ",") {
		return known + "; for several fields, repeat " + parameter + " instead of using commas"
	}
	return known + "; for other fields, " + scan
}

// Regroups reports whether the result's groups may combine several of the meter's. If so, kept has the indexes
// of the meter's fields that remain. The caller must not change it.
func (s *Selection) Regroups() (kept []int, ok bool) {
	if s.regrouping == nil {
		return nil, false
	}
	return s.regrouping.kept, true
}

// keeps reports whether the result's groups have the meter's field with this index.
func (s *Selection) keeps(field int) bool {
	return s.regrouping == nil || slices.Contains(s.regrouping.kept, field)
}

// regroup gives a copy of a meter's plan the groups and the functions of g.
func (p *plan) regroup(g regrouping) {
	g.firstFunction = len(p.functions)
	g.firstInput = len(p.inputs)
	p.regrouping = &g
	for _, name := range g.countedNames {
		p.functions = append(slices.Clip(p.functions), distinct)
		p.inputs = append(slices.Clip(p.inputs), input{name: name})
	}
	slots := p.by
	p.by = nil
	for _, field := range g.kept {
		p.by = append(p.by, slots[field])
	}
}

// appendGroup appends the result's group for one of the meter's groups.
func (p *plan) appendGroup(dst []byte, group Group) []byte {
	if p.regrouping == nil {
		return append(dst, group...)
	}
	for _, field := range p.regrouping.kept {
		dst = append(append(dst, group.text(field)...), endOfText)
	}
	return dst
}

// text returns the text of the field with this index, like [Group.Texts].
func (g Group) text(field int) []byte {
	for range field {
		g = g[bytes.IndexByte(g, endOfText)+1:]
	}
	text, _, _ := bytes.Cut(g, []byte{endOfText})
	return text
}

// countTexts adds the texts of a meter's row with count events to the distinct functions of the table's row.
func (f *Fold) countTexts(row int, group Group, count uint64) {
	g := f.table.plan.regrouping
	// A balance has a row for a group that has only had grants, which a scan of its usage wouldn't count.
	if g == nil || count == 0 {
		return
	}
	for i, field := range g.counted {
		text := group.text(field)
		if len(text) > 0 && text[0] == nullText {
			f.table.skip(g.firstInput+i, count, 0) // a row doesn't know the positions of its events
			continue
		}
		f.see(row, g.firstFunction+i, text)
	}
}
