package cli

import (
	"encoding/json"
	"strings"

	"github.com/spf13/pflag"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/flagtype"
)

// The formats of the output.
const (
	OutputTable = "table"
	OutputJSON  = "json"
	OutputCSV   = "csv"
)

// OutputVar declares --output, with more formats than a table and JSON if there are any.
func OutputVar(flags *pflag.FlagSet, value *string, more ...string) {
	formats := append([]string{OutputTable, OutputJSON}, more...)
	flagtype.ChoiceVarP(flags, value, "output", "o", "output format", formats...)
}

// DigestText returns a digest without the name of its hash, so that its table fits into 80 columns.
func DigestText(digest string) string { return strings.TrimPrefix(digest, "sha256:") }

// ShowRemoved confirms a removal, in a sentence or as a line of JSON with the fields that identify what
// was removed.
func ShowRemoved(c *console.Console, output string, fields map[string]any, format string, args ...any) {
	if output != OutputJSON {
		c.Print(format, args...)
		return
	}
	fields["removed"] = true
	_ = c.PrintJSON(json.Marshal(fields)) // the console remembers an error
}
