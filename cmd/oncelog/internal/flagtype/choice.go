package flagtype

import (
	"errors"
	"slices"
	"strings"

	"github.com/spf13/pflag"
)

// choice is a flag with a fixed set of values.
type choice struct {
	value   *string
	allowed []string
}

// ChoiceVar defines a flag with a fixed set of values. The first one is the default.
func ChoiceVar(flags *pflag.FlagSet, value *string, name, text string, allowed ...string) {
	ChoiceVarP(flags, value, name, "", text, allowed...)
}

// ChoiceVarP is ChoiceVar for a flag with a short form.
func ChoiceVarP(flags *pflag.FlagSet, value *string, name, short, text string, allowed ...string) {
	*value = allowed[0]
	flags.VarP(&choice{value, allowed}, name, short, text+": "+strings.Join(allowed, ", "))
}

func (c *choice) String() string { return *c.value }

// Type returns the name of the type for the help text.
func (*choice) Type() string { return "word" }

// Set sets the value if it is allowed.
func (c *choice) Set(s string) error {
	if !slices.Contains(c.allowed, s) {
		return errors.New(strings.Join(c.allowed, " or "))
	}
	*c.value = s
	return nil
}
