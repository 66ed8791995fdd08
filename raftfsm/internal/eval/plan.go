package eval

import (
	"fmt"
	"hash/maphash"
	"slices"

	"github.com/oncelog/oncelog"
)

// CheckAggregate returns an [*Error] unless the aggregation is valid.
func CheckAggregate(a oncelog.Aggregation) error {
	_, err := newPlan(&a)
	return err
}

// plan is a parsed aggregation. It never changes, so all folds share it.
type plan struct {
	fields   fieldSet
	criteria *criteria
	window   window
	// stored is the window of a meter whose rows are joined into longer windows, or nil.
	stored *window
	// regrouping is nil unless a meter's rows are added up into other groups.
	regrouping *regrouping
	// by contains the slots of the fields to group by.
	by        []int
	functions []function
	// inputs lists the fields of the functions, once for each spelling.
	inputs []input
	// histograms is how many inputs have percentiles.
	histograms int
	top        int
	// ranking is the index of the sum that decides which groups top keeps, or -1 for their counts.
	ranking int
	// extras has the functions of [oncelog.Meter.Also]. If a result shows them, extraFunctions has their indexes
	// in functions.
	extras         []extra
	extraFunctions []int
	// aliases is only set for a meter.
	aliases []alias
	// isBalance means that the plan is for the usage of a meter with grants.
	isBalance bool
	// starts and expires are the slots of these fields, if the plan is for grants.
	starts, expires int
	// empty is nil unless windows without events get rows.
	empty *span
	// seeds are for the two halves of a distinct text's hash. They are random, so nobody can publish
	// texts that collide.
	seeds [2]maphash.Seed
}

// input is a field that functions read.
type input struct {
	// name is the field as the request wrote it.
	name string
	slot int
	// numeric means that one of the functions needs a numeric value.
	numeric bool
	// functions contains their indexes in plan.functions.
	functions []int
	// If the input has percentiles, histogram is its index in [table.histograms].
	hasPercentiles bool
	histogram      int
}

func newPlan(a *oncelog.Aggregation) (p *plan, err error) {
	if err := checkShape(a); err != nil {
		return nil, err
	}
	p = &plan{top: a.Top, seeds: [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()}}
	if p.criteria, err = parseCriteria(a.Where, a.Search, &p.fields); err != nil {
		return nil, err
	}
	if p.window, err = parseWindow(a.Window, a.Zone); err != nil {
		return nil, err
	}
	if a.Empty {
		p.empty = &span{since: a.Since, until: a.Until, atLeastUntil: a.EmptyUntil}
	}
	for _, name := range a.By {
		f, err := ParseField(name)
		if err != nil {
			return nil, &Error{"by", name, err.Error()}
		}
		p.by = append(p.by, p.fields.add(f))
	}
	for _, f := range a.Functions {
		if err := p.addFunction(f); err != nil {
			return nil, err
		}
	}
	p.ranking = slices.Index(p.functions, sum)
	return p, nil
}

func (p *plan) newFilter() Filter { return Filter{criteria: p.criteria, lookup: newLookup(&p.fields)} }

// checkShape checks the parts of an aggregation that don't need parsing.
func checkShape(a *oncelog.Aggregation) error {
	switch {
	case len(a.Functions) > oncelog.MaxFunctions:
		return &Error{
			"functions", "",
			fmt.Sprintf("there are %d; at most %d are allowed", len(a.Functions), oncelog.MaxFunctions),
		}
	case len(a.By) > oncelog.MaxGroupFields:
		return &Error{
			"by", "", fmt.Sprintf("there are %d fields; at most %d are allowed", len(a.By), oncelog.MaxGroupFields),
		}
	case a.Top < 0:
		return &Error{"top", fmt.Sprint(a.Top), "the number of groups to keep can't be negative"}
	case a.Top > 0 && len(a.By) == 0:
		return &Error{
			"top", "", "it keeps the largest groups, so it needs by with a field to group by, such as customer",
		}
	case a.Empty && a.Window == "":
		return &Error{"empty", "", "it adds the windows without events, so it needs a window, such as day"}
	case !a.EmptyUntil.IsZero() && (!a.Empty || !a.Until.IsZero()):
		return &Error{"empty_until", "", "it needs empty, and can't be combined with until"}
	case a.Order != oncelog.ByID || a.Limit != 0 || !a.From.Timestamp.IsZero():
		return &Error{
			"aggregation", "", "it can't have an order, a cursor or a limit; use top to keep the largest groups",
		}
	}
	return nil
}

func (p *plan) addFunction(f oncelog.Function) error {
	kind, ok := functionsByKind[f.Kind]
	if !ok {
		return &Error{"function", string(f.Kind), "use sum, min, max, avg, distinct, last, p50, p90, p95 or p99"}
	}
	parsed, err := ParseField(f.Field)
	if err != nil {
		return &Error{string(f.Kind), f.Field, err.Error()}
	}
	i := slices.IndexFunc(p.inputs, func(in input) bool { return in.name == f.Field })
	if i < 0 {
		i = len(p.inputs)
		p.inputs = append(p.inputs, input{name: f.Field, slot: p.fields.add(parsed)})
	}
	in := &p.inputs[i]
	in.numeric = in.numeric || kind.isNumeric() || kind.isPercentile()
	if kind.isPercentile() && !in.hasPercentiles {
		in.hasPercentiles = true
		in.histogram = p.histograms
		p.histograms++
	}
	in.functions = append(in.functions, len(p.functions))
	p.functions = append(p.functions, kind)
	return nil
}
