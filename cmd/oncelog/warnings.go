package main

import (
	"context"
	"slices"
	"strings"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// warner prints the warnings about a command's query on standard error, each of them once. Scripts get
// them too, because a wrong total can go unnoticed there for a long time.
type warner struct {
	console *console.Console
	// busy is the line that a warning must not be mixed with. It may be nil.
	busy    *console.BusyLine
	printed []oncelog.Warning
}

// startWarning prints the doubts about the selection, which a node of an earlier version wouldn't send.
// Reads that use the returned context print the node's warnings too.
func (s *selection) startWarning(ctx context.Context, c *console.Console) context.Context {
	s.warner = &warner{console: c}
	s.warner.warn(s.doubts()...)
	return client.OnWarning(ctx, func(w oncelog.Warning) { s.warner.warn(w) })
}

func (s *selection) doubts() []oncelog.Warning {
	return query.Doubts(oncelog.Aggregation{Query: s.query, Zone: s.zone})
}

func (w *warner) warn(warnings ...oncelog.Warning) {
	for _, warning := range warnings {
		if slices.ContainsFunc(w.printed, func(old oncelog.Warning) bool { return isAboutTheSame(old, warning) }) {
			continue
		}
		w.printed = append(w.printed, warning)
		w.busy.Hide()
		w.console.Say("%s", w.console.Wrap("warning: "+warningText(warning)))
		w.busy.Show()
	}
}

// isAboutTheSame ignores the wording, because the node may run another version than the command.
func isAboutTheSame(a, b oncelog.Warning) bool {
	a.Detail = b.Detail
	return a == b
}

// warningText returns a warning with the name of the flag that it's about.
func warningText(w oncelog.Warning) string {
	switch w.Parameter {
	case "":
	case "topic", "topics": // these may have been arguments
		w.Parameter = "topic"
	default:
		w.Parameter = "--" + strings.ReplaceAll(w.Parameter, "_", "-")
	}
	return w.String()
}
