package measure

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/internal/english"
	"github.com/oncelog/oncelog/loadgen"
)

// ShowLoad prints the report of a load. It leaves out rows about things that didn't happen.
func ShowLoad(c *console.Console, r *loadgen.Report) {
	t := c.NewTable()
	row := func(name, format string, args ...any) { t.AppendRow([]any{name, fmt.Sprintf(format, args...)}) }
	row("run", "%s, seed %d", r.Ended, r.Seed)
	sent := english.Count(r.Sent, "event")
	if r.Planned != 0 && r.Sent != r.Planned {
		sent = fmt.Sprintf("%s of %s", console.Number(r.Sent), english.Count(r.Planned, "event"))
	}
	row("sent", "%s in %s", sent, english.Count(r.Requests, "request"))
	row("stored", "%s", console.Number(r.Stored))
	row("duplicates", "%s", console.Number(r.Duplicates))
	if r.Conflicts > 0 {
		row("conflicts", "%s with a different payload", english.Count(r.Conflicts, "duplicate"))
	}
	row("not acknowledged", "%s", console.Number(r.Unacked))
	if r.Resent > 0 {
		row("retried", "%s with %s, because a node did not respond",
			english.Count(r.Resent, "request"), english.Count(r.ResentEvents, "event"))
	}
	if r.Refused > 0 {
		row("rejected", "%s, because a node's queue was full", english.Count(r.Refused, "request"))
	}
	if len(r.Errors) > 0 {
		var kinds []string
		for _, kind := range slices.Sorted(maps.Keys(r.Errors)) {
			kinds = append(kinds, fmt.Sprintf("%s %d", kind, r.Errors[kind]))
		}
		row("failed attempts", "%s", strings.Join(kinds, ", "))
	}
	row("speed", "%s/s for %.2f s", english.Count(uint64(r.EventsPerSecond), "event"), r.ElapsedSeconds)
	row("latency", "p50 %.1f  p90 %.1f  p99 %.1f  p99.9 %.1f  max %.1f ms",
		r.Latency.P50, r.Latency.P90, r.Latency.P99, r.Latency.P999, r.Latency.Max)
	t.Render()
}

func checksVar(flags *pflag.FlagSet, value *bool) {
	flags.BoolVar(value, "checks", false, "show all checks, not only the failed ones")
}

// ShowVerdict prints the checks that failed, or all of them, and the verdict. It prints lines
// instead of a table, because a terminal must not cut off the reason for a failure.
func ShowVerdict(c *console.Console, v *loadgen.Verdict, nodes int, all bool) {
	failed := 0
	for _, check := range v.Checks {
		switch {
		case !check.OK:
			failed++
			c.Print("%s  %s: %s", c.Paint(console.Orange, "FAILED"), check.Name, check.Detail)
		case all:
			c.Print("ok      %s: %s", check.Name, check.Detail)
		}
	}
	on := english.Count(nodes, "node")
	switch {
	case !v.OK:
		c.Print("%s: %d of %d checks failed on %s", c.Paint(console.Orange, "BAD"), failed, len(v.Checks), on)
	case all:
		c.Print("GOOD: %d checks on %s", len(v.Checks), on)
	default:
		c.Print("GOOD: %d checks on %s (--checks shows them)", len(v.Checks), on)
	}
}
