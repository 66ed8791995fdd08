package metering

import (
	"context"
	"slices"
	"strings"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/meter"
)

// status returns a meter's status with the numbers and warnings that only this node has.
func (s *Service) status(ctx context.Context, m *meter.State) oncelog.MeterStatus {
	status := m.Status()
	warnings := []string{s.diskWarning(m), s.zones.of(m.Meter, s.Clock)}
	status.Warning = strings.Join(slices.DeleteFunc(warnings, func(text string) bool { return text == "" }), "; ")
	status.RefusedHolds = s.Store.RefusedHolds(m.Number)
	isCurrent := s.refreshRows(ctx, m)
	if count, known := s.rows.get(m.Number); known {
		status.Rows = &count.rows
		status.RowsOutdated = !isCurrent
	}
	return status
}

// diskWarning names the work on a meter that waits for disk space, or returns "".
func (s *Service) diskWarning(m *meter.State) string {
	var work string
	switch {
	case m.IsCounting():
		work = "count earlier events"
	case m.Retention.IsActive():
		work = "remove its expired rows"
	}
	if work == "" || !s.Node.LeaderLacksSpace() {
		return ""
	}
	return "the meter " + m.Name + " can't " + work + " while the leader's disk is nearly full, because that takes more space; " +
		"free some space, for example with a retention rule"
}
