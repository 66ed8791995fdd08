package cli

import (
	"strings"
	"time"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
)

// ProgressInterval is the time between two messages about the progress.
const ProgressInterval = 5 * time.Second

// ReportLongSteps returns a function that prints the progress once per ProgressInterval. For a small log, it
// prints nothing.
func ReportLongSteps(c *console.Console) func(step string, done, total uint64) {
	reported := time.Now()
	return func(step string, done, total uint64) {
		if time.Since(reported) < ProgressInterval {
			return
		}
		reported = time.Now()
		c.Say("%s: %d%%", step, 100*done/max(total, 1))
	}
}

// SayPending prints the names of the nodes that don't know about a change yet.
func SayPending(c *console.Console, nodes []string, what string) {
	if len(nodes) > 0 {
		c.Say("nodes that %s: %s", what, strings.Join(nodes, ", "))
	}
}

// ReportTimeout is how long a command tries to report its outcome.
const ReportTimeout = 10 * time.Second
