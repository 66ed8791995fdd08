package fieldindex

import (
	"context"
	"slices"

	"github.com/oncelog/oncelog/raftfsm/internal/eval"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

// searchedFiles limits a [fieldSearch] to the events of the index's newest files, about 4 million. Otherwise, a
// field that is misspelled, or that only newer events have, would make each start read the whole log.
const searchedFiles = 16

// fieldSearch is the [Visitor] that looks for one event with each indexed field, to reveal a misspelled field.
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
		field, _ := eval.NewIndexFields([]string{name}) // New has checked the names
		f.absent = append(f.absent, soughtField{name, field.Hasher()})
	}
	return f
}

// Add implements [Visitor].
func (f *fieldSearch) Add(e *eval.Event, _ uint64) {
	f.absent = slices.DeleteFunc(f.absent, func(field soughtField) bool { return len(field.hashesOf(e)) > 0 })
}

// AddErased implements [Visitor].
func (*fieldSearch) AddErased(*eval.Event) {}

// IsDone implements [Visitor].
func (f *fieldSearch) IsDone() bool { return len(f.absent) == 0 }

// BypassesCache implements [Visitor]. While a field is absent, each round searches a few new events.
func (*fieldSearch) BypassesCache() bool { return false }

// update searches the events that are new since its last call.
func (f *fieldSearch) update(ctx context.Context, ix *Indexer, pace view.Pace) error {
	last := ix.store.LastID()
	if f.IsDone() || last == f.through {
		return nil
	}
	recent := min(last, searchedFiles*ix.config.FileIDs)
	after := max(f.through, ix.store.Horizon().First-1, last-recent)
	if err := ix.scan(ctx, pace, layout.IDRange{First: after + 1, Last: last}, f); err != nil {
		return err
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

// SearchAbsent looks for the absent fields in the new events. [Indexer.Run] calls it in each round.
func (ix *Indexer) SearchAbsent(ctx context.Context, pace view.Pace) error {
	err := ix.search.update(ctx, ix, pace)
	ix.absentFields.Store(new(ix.search.names()))
	return err
}

// AbsentAmong returns those of the fields that [Indexer.Run] has found in no recent event.
func (ix *Indexer) AbsentAmong(fields []string) (absent []string) {
	names := ix.absentFields.Load()
	for _, name := range fields {
		if names != nil && slices.Contains(*names, name) {
			absent = append(absent, name)
		}
	}
	return absent
}
