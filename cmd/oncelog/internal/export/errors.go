package export

import (
	"errors"
	"fmt"

	"github.com/oncelog/oncelog"
)

var (
	errBusy = errors.New("another export is using the directory; wait until it has ended, or use another --dir")

	errLogChanged = errors.New("the log was restored or recovered during the export, " +
		"or --targets names nodes of two clusters; check that, and run the command again")
)

// SelectionError means that the directory belongs to an export of other events.
type SelectionError struct {
	Recorded, Given Selection
	// Empty is set if the export has never written a file, as after a misspelled topic.
	Empty bool
}

func (*SelectionError) Error() string { return "the directory has an export with another selection" }

// removedError means that retention has removed events of the selected topics before they were exported.
type removedError struct{ gap *oncelog.TrimmedError }

func (e *removedError) Error() string {
	return fmt.Sprintf("retention has removed events between positions %d and %d that weren't exported; "+
		"to prevent that, export more often or keep events longer", e.gap.From, e.gap.First-1)
}

func (e *removedError) Unwrap() error { return e.gap }

// lostError returns the error for a log that lacks events that the export has. The export can't just go
// back, because its next files would get the names of earlier ones, and replace them wherever they are.
func lostError(at Position, ahead *oncelog.CursorAheadError) error {
	if ahead.Last == 0 {
		return fmt.Errorf("the export is from the log %s, but the cluster has the log %s, which has none of its "+
			"events; check --targets, or export this log to a new directory", at.Log, ahead.Log)
	}
	return fmt.Errorf("the log was restored or recovered, and has lost exported events after position %d; "+
		"to continue, export to a new directory with --after %[1]d, and keep its files apart from the old ones. "+
		"If lost events are published again, both exports will have them", ahead.Last)
}
