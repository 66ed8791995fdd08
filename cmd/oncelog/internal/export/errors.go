package export

import (
	"errors"
	"fmt"

	"github.com/oncelog/oncelog"
)

var (
	// ErrBusy means that another run, or a [FileSet], has locked the directory.
	ErrBusy = errors.New("another export is using the directory, or its files are being rewritten; " +
		"wait until that has ended, or use another --dir")

	errLogChanged = errors.New("the log was restored or recovered during the export, " +
		"or --targets names nodes of two clusters; check that, and run the command again")

	errReplayed = errors.New("the log was restored, and has the exported events at their positions again; " +
		"to continue, run once with --replayed. " + unlessUndone)

	errCorrupted = errors.New(stateName + " is corrupted; " + howToResume)
)

// HowToRewind explains how an export continues after a restore to an earlier moment, which the sentence before it
// must name. The export has passed over the events that were erased then, so it can't continue at the restored position.
const HowToRewind = "Move the files that the export has written since then out of its directory, its bucket and " +
	"their folders, and delete its " + stateName + ". " +
	"Then run it once with its usual flags and --resume, or without --resume if no file is left"

// These are parts of messages.
const (
	howToResume = "run once with --resume to continue after the last exported event. " +
		"That needs the newest exported file, either in the directory or in the place that --move-to names"
	keepApart = "and keep its files apart from the old ones. " +
		"If lost events are published again, both exports will have them. " + unlessUndone
	// An export can't notice that events which it passed over are back. The restore prints [HowToRewind] for that.
	unlessUndone = `If the restore has undone an erasure, follow docs/recovery.md, "Undo a mistake", instead`
)

// behindError returns the error for a finished file that the state doesn't know. A run would export its
// events again.
func behindError(name string, inBucket bool) error {
	place := "directory"
	if inBucket {
		place = "bucket"
	}
	return fmt.Errorf("the %s has the file %s, but %s is missing or older than that file; "+
		"if the file belongs to another export, give this one its own place. "+
		"Otherwise, to continue after the file's last event, run once with --resume", place, name, stateName)
}

// formatError returns the error for a run that would mix two formats. evidence begins its sentence.
func formatError(evidence string, recorded Format) error {
	return &StuckError{
		fmt.Sprintf("%s an export in the format %s", evidence, recorded),
		fmt.Sprintf("continue it with --format %s, or give this export its own directory, in the bucket too", recorded),
	}
}

// otherPlaceError returns the error for a run that would scatter the export's files over two places.
func otherPlaceError(recorded, given string) error {
	return &StuckError{
		fmt.Sprintf("this export moves its files to %s, not %s", recorded, given),
		"correct --move-to, or move the earlier files there and run once with --resume",
	}
}

// StuckError means that the directory, the bucket and the log don't fit together. Its Advice names the flags
// of "oncelog export", so other commands replace it.
type StuckError struct{ Problem, Advice string }

func (e *StuckError) Error() string { return e.Problem + "; " + e.Advice }

// SelectionError means that the directory belongs to an export of other events.
type SelectionError struct {
	Recorded, Given Selection
	// Empty is set if the export has never written a file, as after a misspelled topic.
	Empty bool
}

func (*SelectionError) Error() string { return "the directory has an export with another selection" }

// removedError means that retention has removed events of the selected topics before they were exported.
// It doesn't wrap gap, whose advice to use --whole is out of date as soon as retention removes more.
type removedError struct {
	gap *oncelog.TrimmedError
	// isNew is set if the directory had no state, which is also how a lost directory looks.
	isNew bool
}

func (e *removedError) Error() string {
	removed := fmt.Sprintf("retention has removed events between positions %d and %d", e.gap.From, e.gap.First-1)
	if e.isNew {
		return removed + ", and the directory has no record of an earlier run.\n" +
			"If you have exported before, " + howToResume + ".\n" +
			"If you have moved these events' files away to rewind the export, put them back first.\n" +
			"If this is a new export, run once with --accept-gap to start with the events that are left"
	}
	return removed + " that weren't exported; to continue with the events that are left, run once with " +
		"--accept-gap. To prevent gaps, export more often or keep events longer.\n" +
		"If you have moved these events' files away to rewind the export, put them back, and use --resume instead"
}

func (*removedError) Unwrap() error { return oncelog.ErrTrimmed }

// lostError returns the error for a log that lacks exported events after a position. The export can't just
// go back, because its next files would get the names of earlier ones, and replace them wherever they are.
func lostError(shared Position) error {
	return fmt.Errorf("the log was restored or recovered, and has lost exported events after position %d; "+
		"to continue, export to a new directory with --after %[1]d, add --log %s, %s", shared.ID, shared.Log, keepApart)
}

// otherLogError returns the error for a log that doesn't descend from the export's log.
func otherLogError(recorded, current string) error {
	return fmt.Errorf("the export is from the log %s, but the cluster has the log %s; check --targets. "+
		"If both logs come from one cluster's backups, %s. For an unrelated log, use a new directory",
		recorded, current, howToResume)
}
