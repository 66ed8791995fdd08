package store

import (
	"context"
	"slices"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

// searchedFiles limits a [fieldSearch] to the events of the index's newest files, about 4 million. Otherwise, a
// field that is misspelled, or that only newer events have, would make each start read the whole log.
const searchedFiles = 16

// fieldSearch is the [Fold] that looks for one event with each indexed field, to reveal a misspelled field.
// The index's files can't show that, because they mix the hashes of all fields. The search usually ends in
// the first block.
type fieldSearch struct {
	// absent has the fields that no searched event up to the id through has.
	absent  []soughtField
	through uint64
}

type soughtField struct {
	name     string
	hashesOf func(*eval.Event) []uint64
}

func newFieldSearch(names []string) *fieldSearch {
	f := new(fieldSearch)
	for _, name := range names {
		field, _ := eval.NewIndexFields([]string{name}) // Open has checked the names
		f.absent = append(f.absent, soughtField{name, field.Hasher()})
	}
	return f
}

// Add implements [Fold].
func (f *fieldSearch) Add(e *eval.Event) {
	f.absent = slices.DeleteFunc(f.absent, func(field soughtField) bool { return len(field.hashesOf(e)) > 0 })
}

// Full implements [Fold].
func (*fieldSearch) Full() bool { return false }

// update searches the events that are new since its last call.
func (f *fieldSearch) update(ctx context.Context, s *Store, pace view.Pace) error {
	last := s.LastID()
	if len(f.absent) == 0 || last == f.through {
		return nil
	}
	recent := min(last, searchedFiles*s.opts.indexFileIDs)
	after := max(f.through, s.currentHorizon().First-1, last-recent)
	scan, err := s.NewParallelScan(ctx, oncelog.Query{After: after, Before: last + 1}, pace)
	if err != nil {
		return err
	}
	worker := scan.NewWorker(f)
	defer worker.Close()
	for more := true; more && len(f.absent) > 0; {
		err := pace(ctx, func() (err error) {
			more, err = worker.Step()
			return err
		})
		if err != nil {
			return err
		}
	}
	f.through = last
	return nil
}

// names returns the absent fields. An empty log says nothing about their spelling, so it has none.
func (f *fieldSearch) names() (names []string) {
	if f.through == 0 {
		return nil
	}
	for _, field := range f.absent {
		names = append(names, field.name)
	}
	return names
}

// AbsentFields returns the fields of [Options.Index] that [Store.RunIndex] has found in no recent event.
func (s *Store) AbsentFields() []string { return s.absentAmong(s.opts.Index) }

// AbsentColumns is [Store.AbsentFields] for [Options.Columns].
func (s *Store) AbsentColumns() []string { return s.absentAmong(s.opts.Columns) }

func (s *Store) absentAmong(fields []string) (absent []string) {
	names := s.absentFields.Load()
	for _, name := range fields {
		if names != nil && slices.Contains(*names, name) {
			absent = append(absent, name)
		}
	}
	return absent
}
