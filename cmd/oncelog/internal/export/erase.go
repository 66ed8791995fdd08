package export

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/parquetfile"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// Erasure removes events from the files of a [FileSet], in two steps: Search only reads, so that the user
// can confirm, and Erase then rewrites the files that have selected events.
type Erasure struct {
	// Search sets these fields. Found counts the selected events, and Searched all events.
	Found, Searched uint64
	SearchedFiles   int
	Files           []ErasedFile
	// Warnings has what a node would say about the query.
	Warnings []oncelog.Warning

	set     *FileSet
	query   oncelog.Query
	matcher *query.Matcher
	ids     []uint64
	// affected has each element of Files.
	affected map[*listedFile]ErasedFile
}

// ErasedFile describes a file with selected events.
type ErasedFile struct {
	Name string `json:"name"`
	// Erased counts the selected events, and Left the others.
	Erased uint64 `json:"erased"`
	Left   uint64 `json:"left"`
}

// NewErasure returns an erasure of the events that a query selects. If there are any ids, which must be
// sorted, it only selects the events at these positions.
func (set *FileSet) NewErasure(q oncelog.Query, ids []uint64) (*Erasure, error) {
	matcher, err := query.NewMatcher(q)
	if err != nil {
		return nil, err
	}
	return &Erasure{set: set, query: q, matcher: matcher, ids: ids, affected: make(map[*listedFile]ErasedFile)}, nil
}

func (e *Erasure) selects(r *oncelog.Record) bool {
	_, isListed := slices.BinarySearch(e.ids, r.ID)
	return (isListed || len(e.ids) == 0) && e.matcher.Match(r)
}

// Search reads all files, and calls onEvent with each selected event. It fails if a file can't show which of
// its events are selected, unless that file is a stray: see [Erasure.Skipped].
func (e *Erasure) Search(ctx context.Context, onEvent func(*oncelog.Record)) error {
	excerpt, err := query.NewExcerpt(e.query)
	if err != nil {
		return err
	}
	err = e.set.each(ctx, "searching", everyFile, func(_ shelf, f *listedFile, c contents) error {
		if f.owner != "" && isTemporary(f.name) {
			return e.checkTemporary(c, excerpt)
		}
		if f.isStray && !basePattern.MatchString(path.Base(f.name)) {
			return checkUnrelated(c)
		}
		if obstacle := e.obstacleFor(f); obstacle != nil {
			return e.checkUnaffected(c, excerpt, obstacle)
		}
		found, err := e.searchFile(c, excerpt, onEvent)
		if err != nil {
			return err
		}
		e.SearchedFiles++
		e.Searched += found.Erased + found.Left
		e.Found += found.Erased
		if found.Erased > 0 {
			e.Files = append(e.Files, found)
			e.affected[f] = found
		}
		return nil
	})
	if err != nil {
		return err
	}
	e.Warnings = excerpt.Review(ctx)
	return ctx.Err() // a review that is interrupted leaves out warnings
}

func (e *Erasure) searchFile(c contents, excerpt *query.Excerpt, onEvent func(*oncelog.Record)) (ErasedFile, error) {
	found := ErasedFile{Name: c.name}
	columns, err := e.namedColumns(c)
	if err != nil {
		return found, c.unreadable(err)
	}
	var undecided uint64
	_, err = c.format().read(c, func(r oncelog.Record) {
		excerpt.Add(&r)
		columns = slices.DeleteFunc(columns, func(column namedColumn) bool { return column.hasField.Match(&r) })
		if e.dependsOnRounding(r, c.format().timeUnit()) {
			undecided = r.ID
		}
		if !e.selects(&r) {
			found.Left++
			return
		}
		found.Erased++
		onEvent(&r)
	})
	switch {
	case err != nil:
		return found, c.unreadable(err)
	case len(columns) > 0:
		return found, fmt.Errorf("in %s, the column %s holds a field with another name, but --where only looks at the "+
			"payload; name that field, as in the export's --column, or write payload.%[2]s if you mean the payload's",
			c.name, columns[0].name)
	case undecided > 0:
		return found, fmt.Errorf("%s has only microseconds, so it doesn't show whether the event at position %d is "+
			"selected; give --since and --until in whole microseconds", c.name, undecided)
	}
	return found, nil
}

// namedColumn is a column with values, whose name is on the left side of a condition. If no event of its file
// has a field with that name, the user meant the column, and the condition would silently miss its rows.
type namedColumn struct {
	name     string
	hasField *query.Matcher
}

func (e *Erasure) namedColumns(c contents) (columns []namedColumn, _ error) {
	if c.format() != (Parquet{}) {
		return nil, nil
	}
	filled, err := parquetfile.FilledColumns(c.compressed)
	if err != nil {
		return nil, err
	}
	for _, name := range query.NamesIn(e.query.Where) {
		if !slices.Contains(filled, name) {
			continue
		}
		hasField, err := query.NewMatcher(oncelog.Query{Where: []string{name}})
		if err != nil {
			return nil, err
		}
		columns = append(columns, namedColumn{name, hasField})
	}
	return columns, nil
}

// dependsOnRounding reports whether an event is selected with only some of the timestamps that are rounded
// down to its own.
func (e *Erasure) dependsOnRounding(r oncelog.Record, unit time.Duration) bool {
	for _, bound := range []time.Time{e.query.Since, e.query.Until} {
		if !bound.After(r.Timestamp) || !bound.Before(r.Timestamp.Add(unit)) {
			continue
		}
		atBound := r
		atBound.Timestamp = bound
		if e.selects(&r) != e.selects(&atBound) {
			return true
		}
	}
	return false
}

var errChanged = errors.New("it has changed since it was searched; check that no other erasure is running")

// Erase rewrites the files that Search has found, and calls onFile after each of them. A file stays even if it
// becomes empty, because an export looks for its name. Afterwards, Found and Files only count what was erased.
func (e *Erasure) Erase(ctx context.Context, onFile func(ErasedFile)) error {
	e.Found, e.Files = 0, nil
	isAffected := func(f *listedFile) bool { return e.affected[f].Erased > 0 }
	return e.set.each(ctx, "rewriting", isAffected, func(s shelf, f *listedFile, c contents) error {
		confirmed := e.affected[f]
		err := s.replace(ctx, f.storedAs, func(out io.Writer) error { return e.rewrite(out, c, confirmed) })
		if err != nil {
			return fmt.Errorf("%s: %w", f.name, err)
		}
		e.Found += confirmed.Erased
		e.Files = append(e.Files, confirmed)
		onFile(confirmed)
		return nil
	})
}

func (e *Erasure) rewrite(out io.Writer, c contents, confirmed ErasedFile) error {
	done := ErasedFile{Name: c.name}
	err := c.format().rewrite(out, c, func(r oncelog.Record) (keep bool) {
		if e.selects(&r) {
			done.Erased++
			return false
		}
		done.Left++
		return true
	})
	if err != nil {
		return err
	}
	if done != confirmed {
		return errChanged
	}
	return nil
}
