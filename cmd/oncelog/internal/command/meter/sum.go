package meter

import (
	"fmt"
	"slices"
	"strings"
)

// sumFlag is --sum of meter create. It has one field, so the last value wins. In "oncelog aggregate", the same
// flag takes a list, so this one remembers the earlier values for a warning.
type sumFlag struct {
	field   string
	earlier []string
}

func (f *sumFlag) String() string { return f.field }
func (f *sumFlag) Type() string   { return "string" }

func (f *sumFlag) Set(field string) error {
	if f.field != "" {
		f.earlier = append(f.earlier, f.field)
	}
	f.field = field
	return nil
}

// warnings explains what happens if the flag looks like an attempt to get several sums.
func (f *sumFlag) warnings() (all []string) {
	const remedy = "; for more sums, use --also-sum"
	if slices.ContainsFunc(f.earlier, func(field string) bool { return field != f.field }) {
		all = append(all, fmt.Sprintf("only the last --sum counts, which is %q", f.field)+remedy)
	}
	if strings.Contains(f.field, ",") {
		all = append(all, fmt.Sprintf("--sum adds up a single field named %q", f.field)+remedy)
	}
	return all
}
