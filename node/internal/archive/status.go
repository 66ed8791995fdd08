package archive

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
)

// Member is a node that responds. Its Report is nil if it has no place.
type Member struct {
	Name   string
	Leads  bool
	Report *Report
}

// Summarize returns the state of a cluster's backups, or nil if no member has a place.
func Summarize(members []Member) *oncelog.BackupStatus {
	source := bestInformed(members)
	if source == nil {
		return nil
	}
	var problems, warnings []string
	for _, m := range members {
		r := m.Report
		switch {
		case r == nil && m.Leads:
			problems = append(problems, m.Name+" leads, but copies nothing: set backup-to on every node")
		case r == nil || r.Place != source.Place:
			warnings = append(warnings, m.Name+" needs the same backup-to as the other nodes")
		case r.IsLasting:
			problems = append(problems, fmt.Sprintf("%s: %s", m.Name, r.Failure))
		case r.Failure != "":
			warnings = append(warnings, fmt.Sprintf("%s is retrying: %s", m.Name, r.Failure))
		}
		if r != nil {
			warnings = append(warnings, r.Warnings...)
		}
	}
	return &oncelog.BackupStatus{
		Place: source.Place, Folder: source.Folder, CopiedThrough: source.Position, CopiedEntry: source.Copied,
		LagSeconds: source.Lag.Round(time.Millisecond).Seconds(), VerifiedAt: source.Verified.Segments,
		Problem: strings.Join(problems, "; "), Warning: strings.Join(slices.Compact(warnings), "; "),
	}
}

// bestInformed returns the leader's report, or else the report with the most progress, or nil.
func bestInformed(members []Member) (best *Report) {
	for _, m := range members {
		switch {
		case m.Report == nil:
		case m.Leads:
			return m.Report
		case best == nil || m.Report.Copied > best.Copied:
			best = m.Report
		}
	}
	return best
}
