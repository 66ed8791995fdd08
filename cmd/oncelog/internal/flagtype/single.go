package flagtype

import (
	"fmt"
	"slices"

	"github.com/spf13/pflag"
)

// Single is a flag that takes one value. It notices a second one, which would silently replace the first.
type Single struct {
	pflag.Value
	name  string
	texts []string
}

// Wrap makes s the value of a declared flag.
func (s *Single) Wrap(flag *pflag.Flag) {
	s.Value = flag.Value
	s.name = flag.Name
	flag.Value = s
}

// Set implements [pflag.Value].
func (s *Single) Set(text string) error {
	if !slices.Contains(s.texts, text) {
		s.texts = append(s.texts, text)
	}
	return s.Value.Set(text)
}

// Check returns an error if the flag was given different values.
func (s *Single) Check() error {
	if len(s.texts) > 1 {
		return fmt.Errorf("--%s can't be both %q and %q", s.name, s.texts[0], s.texts[1])
	}
	return nil
}
