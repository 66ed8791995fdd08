package oncelog

import (
	"fmt"
	"slices"
)

// MaxMeterFunctions is the maximum number of fields in all lists of [MeterFunctions] together.
const MaxMeterFunctions = 8

// MeterFunctions lists the fields for which a meter keeps a function, in addition to its [Meter.Sum]. Each has the
// meaning of its [FunctionKind], except that Last only uses numeric values, and returns them in their shortest form.
// A text could be personal data, and an erasure doesn't reach a meter's rows.
type MeterFunctions struct {
	Sum, Min, Max, Avg, Last []string
}

// List returns the functions in the order of a response's columns.
func (m *MeterFunctions) List() (all []Function) {
	add := func(kind FunctionKind, fields []string) {
		for _, field := range fields {
			all = append(all, kind.Of(field))
		}
	}
	add(Sum, m.Sum)
	add(Min, m.Min)
	add(Max, m.Max)
	add(Avg, m.Avg)
	add(Last, m.Last)
	return all
}

// IsZero reports whether there are no functions.
func (m *MeterFunctions) IsZero() bool {
	return len(m.Sum)+len(m.Min)+len(m.Max)+len(m.Avg)+len(m.Last) == 0
}

// Clone returns a copy that shares no memory with m.
func (m *MeterFunctions) Clone() MeterFunctions {
	return MeterFunctions{
		slices.Clone(m.Sum), slices.Clone(m.Min), slices.Clone(m.Max), slices.Clone(m.Avg), slices.Clone(m.Last),
	}
}

// checkAlso adds what is wrong with [Meter.Also].
func (m *Meter) checkAlso(f *faults) {
	all := m.Also.List()
	if len(all) > MaxMeterFunctions {
		f.add("/also", fmt.Sprintf("has %d functions; at most %d are allowed", len(all), MaxMeterFunctions))
		return
	}
	f.check(len(all) == 0 || !m.IsBalance(), "/also", "can't be combined with grants; create a second meter for it")
	for i, function := range all {
		pointer := "/also/" + string(function.Kind)
		switch {
		case function.Field == "":
			f.add(pointer, "must not have an empty field")
		case slices.Contains(all[:i], function):
			f.add(pointer, fmt.Sprintf("has the field %q twice", function.Field))
		case function == Sum.Of(m.Sum):
			f.add(pointer, fmt.Sprintf("has the field %q, which is already the meter's sum", function.Field))
		// Its skipped events would be indistinguishable from those with too long a text.
		case slices.Contains(m.By, function.Field):
			f.add(pointer, fmt.Sprintf("has the field %q, which the meter groups by", function.Field))
		}
	}
}
