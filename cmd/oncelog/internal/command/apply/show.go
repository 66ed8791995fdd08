package apply

import (
	"cmp"
	"strings"

	"github.com/jedib0t/go-pretty/v6/text"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/definitions"
)

// showSteps prints a plan. A table would cut off long rows, but their ends say what is lost, so they're wrapped instead.
func showSteps(c *console.Console, steps []definitions.Step) {
	const pageWidth, maxIndent, minDetailWidth = 80, 40, 20
	indent := 0
	for _, s := range steps {
		indent = max(indent, min(text.StringWidth(headOf(s)), maxIndent))
	}
	detailWidth := max(cmp.Or(c.Width, pageWidth)-indent, minDetailWidth)
	for _, s := range steps {
		head := headOf(s)
		if text.StringWidth(head) > indent && s.Detail != "" {
			c.Print("%s", strings.TrimSpace(head))
			head = ""
		}
		for line := range strings.SplitSeq(text.WrapSoft(console.OneLine(s.Detail), detailWidth), "\n") {
			c.Print("%s", strings.TrimRight(text.Pad(head, indent, ' ')+line, " "))
			head = ""
		}
	}
}

// headOf returns a step's action and object, followed by the gap before its detail.
func headOf(s definitions.Step) string {
	action := string(s.Action)
	if s.Loss {
		action = "LOSS"
	}
	return text.Pad(action, len(definitions.Create), ' ') + "  " + s.Kind + " " + s.Name + "  "
}

func sayProblems(c *console.Console, prefix string, problems definitions.Problems) {
	for _, p := range problems {
		c.Say("%s", c.Wrap(prefix+p.String()))
	}
}
