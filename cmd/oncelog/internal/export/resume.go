package export

import (
	"context"
	"errors"
	"fmt"

	"github.com/oncelog/oncelog"
)

// newestFile returns the first position of the newest finished file, or 0, and whether it's in the bucket.
func (e *exporter) newestFile() (first uint64, inBucket bool, err error) {
	names, err := e.dir.Names()
	here, there := newestOf(finishedFiles(names)), newestOf(e.inBucket)
	return max(here, there), there >= here, err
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
		return fmt.Errorf("%w; delete it to resume after the file before it", err)
	}
	if !e.Selection.topics().Match(last.Topic) {
		return fmt.Errorf("%s has the topic %q, which this export doesn't select; "+
			"give each export its own place", newest.Name, last.Topic)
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

// readNewestFile reads the newest finished file.
func (e *exporter) readNewestFile(ctx context.Context) (contents, error) {
	first, inBucket, err := e.newestFile()
	c := contents{first: first}
	switch {
	case err != nil:
	case first == 0 || first < e.state.File.First:
		err = &StuckError{
			"the export can't find the newest exported file", "name its place with --move-to, or copy it into the directory",
		}
	case inBucket:
		c.compressed, err = e.Bucket.ReadFile(ctx, fileName(first))
	default:
		c.compressed, err = e.dir.ReadFile(fileName(first))
	}
	return c, err
}

// logHas reports whether the log has stored an exported event at its position. Two logs that agree on
// one event, down to the moment it was stored, also agree on all events before it.
func (e *exporter) logHas(ctx context.Context, exported *oncelog.Record) (bool, error) {
	stored, err := e.log.Event(ctx, exported.ID)
	if errors.Is(err, oncelog.ErrTrimmed) {
		// Retention leaves only the key to compare.
		stored, err = e.log.EventByKey(ctx, exported.Key())
	}
	switch {
	case errors.Is(err, oncelog.ErrTrimmed), errors.Is(err, oncelog.ErrErased):
		return true, nil
	case errors.Is(err, oncelog.ErrNotFound):
		return false, nil
	}
	return stored.ID == exported.ID && stored.Key() == exported.Key() &&
		stored.ProcessedAt.Equal(exported.ProcessedAt), err
}
