package cli

import (
	"context"
	"iter"
	"slices"
	"strings"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// Warner prints the warnings about a command's query on standard error, each of them once. Scripts get
// them too, because a wrong total can go unnoticed there for a long time.
type Warner struct {
	Console *console.Console
	// busy is the line that a warning must not be mixed with. It may be nil.
	busy *console.BusyLine
	// Printed has the warnings so far.
	Printed []oncelog.Warning
}

// StartWarning prints the doubts about the selection before any request is sent.
// Reads that use the returned context print the node's warnings too.
func (s *Selection) StartWarning(ctx context.Context, c *console.Console) context.Context {
	s.Warner = &Warner{Console: c}
	s.Warner.Warn(s.Doubts()...)
	s.Warner.Warn(wire.ZoneWarnings(s.Zone)...) // the command reads --since and --until with this machine's rules
	return client.OnWarning(ctx, func(w oncelog.Warning) { s.Warner.Warn(w) })
}

// WarnOfUntil warns if the range lacks its last day or second. StartWarning leaves that out, because it would stop an erasure.
func (s *Selection) WarnOfUntil() {
	zone, _ := query.LoadZone(s.Zone) // Complete has checked it
	s.Warner.Warn(query.LastDayWarnings(s.Query.Since, s.Query.Until, s.Until, zone)...)
	s.Warner.Warn(query.LastSecondWarnings(s.Query.Since, s.Query.Until, s.Zone)...)
}

// Doubts returns the warnings about the selection that need no node.
func (s *Selection) Doubts() []oncelog.Warning {
	return query.Doubts(oncelog.Aggregation{Query: s.Query, Zone: s.Zone})
}

// Warn prints the warnings that it hasn't printed yet.
func (w *Warner) Warn(warnings ...oncelog.Warning) {
	for _, warning := range warnings {
		if slices.ContainsFunc(w.Printed, func(old oncelog.Warning) bool { return isAboutTheSame(old, warning) }) {
			continue
		}
		w.Printed = append(w.Printed, warning)
		w.busy.Hide()
		w.Console.Say("%s", w.Console.Wrap("warning: "+WarningText(warning)))
		w.busy.Show()
	}
}

// isAboutTheSame ignores the wording, because the node may run another version than the command.
func isAboutTheSame(a, b oncelog.Warning) bool {
	a.Detail = b.Detail
	return a == b
}

// WarningText returns a warning with the name of the flag that it's about.
func WarningText(w oncelog.Warning) string {
	if w.Code == oncelog.WarnRemoved { // no flag is to blame
		return w.Detail
	}
	switch w.Parameter {
	case "":
	case "topic", "topics": // these may have been arguments
		w.Parameter = "topic"
	case "aliases":
		w.Parameter = "--alias"
	default:
		w.Parameter = "--" + strings.ReplaceAll(w.Parameter, "_", "-")
	}
	return w.String()
}

// WhileSearching returns the events, and shows on a terminal when a filter takes long to find the next
// one.
func (s *Selection) WhileSearching(
	c *console.Console, events iter.Seq2[oncelog.Record, error],
) iter.Seq2[oncelog.Record, error] {
	if !s.Query.IsFiltered() {
		return events
	}
	return func(yield func(oncelog.Record, error) bool) {
		busy := console.NewBusyLine(c, "searching")
		s.Warner.busy = busy
		defer func() {
			busy.Hide()
			s.Warner.busy = nil
		}()
		busy.Show()
		for r, err := range events {
			busy.Hide()
			if !yield(r, err) {
				return
			}
			busy.Show()
		}
	}
}
