package flagtype

import "github.com/spf13/pflag"

// Repeated is a flag that also keeps all texts that it was given, although only the last one is its value.
type Repeated struct {
	pflag.Value
	Texts []string
}

// Wrap makes r the value of a declared flag.
func (r *Repeated) Wrap(flag *pflag.Flag) {
	r.Value = flag.Value
	flag.Value = r
}

// Set implements [pflag.Value].
func (r *Repeated) Set(text string) error {
	r.Texts = append(r.Texts, text)
	return r.Value.Set(text)
}
