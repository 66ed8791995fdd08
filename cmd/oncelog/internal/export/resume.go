package export

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/oncelog/oncelog"
)

// newestFile returns the newest finished file, or zero, and whether it's in the bucket.
func (e *exporter) newestFile() (_ finished, inBucket bool, _ error) {
	local, err := e.localFiles()
	here, there := newestOf(local), newestOf(e.inBucket)
	if here.first > there.first {
		return here, false, err
	}
	return there, true, err
}

// resume moves the export to the last event of the newest finished file.
func (e *exporter) resume(ctx context.Context) error {
	if e.isNew && e.Selection.SinceAge != "" {
		return errors.New("--since counted back from the first run, whose time is lost; " +
			"give the time that it meant, such as --since 2027-01-01T08:00:00Z")
	}
	file, err := e.readNewestFile(ctx)
	if err != nil {
		return err
	}
	newest, last, err := file.describe()
	if err != nil {
		return fmt.Errorf("%w; move it elsewhere to resume after the file before it", err)
	}
	if !e.Selection.topics().Match(last.Topic) {
		return fmt.Errorf("%s has the topic %q, which this export doesn't select; "+
			"give each export its own place", newest.Name, last.Topic)
	}
	if err := e.checkColumns(&newest); err != nil {
		return err
	}
	for i := range newest.Columns {
		newest.Columns[i].Field = e.Columns[i].Field // the file doesn't have it, but later runs must not change it
	}
	// The log's id comes first, so that the commit notices a restore during the comparison.
	now, err := endOf(ctx, e.log, Position{})
	if err != nil {
		return err
	}
	has, err := e.logHas(ctx, &last)
	if err == nil && !has && e.Replayed && now.ID >= last.ID {
		var equal int
		equal, err = file.compare(ctx, e.log, now.ID)
		has = equal > 0
	}
	if err != nil && !errors.Is(err, errDiffers) {
		return err
	}
	if !has && !e.Replayed && e.looksReplayed(ctx) {
		return errReplayed
	}
	if !has {
		return &StuckError{
			fmt.Sprintf("the log doesn't have the last event of %s at position %d", newest.Name, last.ID),
			"check --targets. If a restore has lost that event, export to a new directory with --after and " +
				"the number of events in the backup, " + keepApart,
		}
	}
	e.state.Position = Position{now.Log, last.ID}
	e.state.File = newest
	e.state.Earlier = nil
	return e.commit(ctx, last.ID)
}

// looksReplayed reports whether a run with Replayed would continue, because the log has the newest file's events
// at their positions. It only chooses the advice in an error, so it returns false if it can't tell.
func (e *exporter) looksReplayed(ctx context.Context) bool {
	if e.Format != (JSONLines{}) {
		return false
	}
	file, err := e.readNewestFile(ctx)
	if err != nil {
		return false
	}
	_, last, err := file.describe()
	if err != nil {
		return false
	}
	now, err := endOf(ctx, e.log, Position{})
	if err != nil || now.ID < last.ID {
		return false
	}
	equal, err := file.compare(ctx, e.log, now.ID)
	return err == nil && equal > 0
}

// readNewestFile reads the newest finished file.
func (e *exporter) readNewestFile(ctx context.Context) (contents, error) {
	newest, inBucket, err := e.newestFile()
	var compressed []byte
	switch {
	case err != nil:
	case newest.first == 0 || newest.first < e.state.File.First:
		err = &StuckError{
			"the export can't find the newest exported file",
			"name its place with --move-to, or copy it into the directory, with its folder if it has one",
		}
	case inBucket:
		compressed, err = e.Bucket.ReadFile(ctx, newest.name)
	default:
		compressed, err = e.dir.ReadFile(newest.name)
	}
	return contents{newest, bytes.NewReader(compressed)}, err
}

// logHas reports whether the log has stored an exported event at its position. Two logs that agree on
// one event, down to the moment it was stored, also agree on all events before it.
func (e *exporter) logHas(ctx context.Context, exported *oncelog.Record) (bool, error) {
	stored, err := e.log.Event(ctx, exported.ID)
	if errors.Is(err, oncelog.ErrTrimmed) {
		// Retention leaves only the key to compare.
		stored, err = e.log.EventByKey(ctx, exported.Key())
	}
	switch horizon := keyHorizonOf(err); {
	case !horizon.IsZero(): // not even the key is left, but a later timestamp would still have it
		return !exported.Timestamp.After(horizon), nil
	case errors.Is(err, oncelog.ErrTrimmed), errors.Is(err, oncelog.ErrErased):
		return true, nil
	case errors.Is(err, oncelog.ErrNotFound):
		return false, nil
	}
	return stored.ID == exported.ID && stored.Key() == exported.Key() &&
		stored.ProcessedAt.Truncate(e.Format.timeUnit()).Equal(exported.ProcessedAt), err
}

// keyHorizonOf returns [oncelog.TrimmedError.KeyHorizon], or zero for any other error.
func keyHorizonOf(err error) time.Time {
	if gap, ok := errors.AsType[*oncelog.TrimmedError](err); ok {
		return gap.KeyHorizon
	}
	return time.Time{}
}
