package flagtype

import "github.com/spf13/pflag"

// Typed is a flag that also keeps its text, as the user has typed it.
type Typed struct {
	pflag.Value
	Text string
}

// Set implements [pflag.Value].
func (t *Typed) Set(text string) error {
	t.Text = text
	return t.Value.Set(text)
}
