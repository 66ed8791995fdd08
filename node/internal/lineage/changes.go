package lineage

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/google/uuid"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/datadir"
)

// Only events decide which log continues. So the log that yields may have manual changes, such as
// an erasure, that the other one lacks. Each report lists the manual changes of its log. A node
// stores those that its own log lacks, and shows them until a person has dismissed them.
//
// A log inherits the changes of an origin up to some index, so comparing two lists only needs the
// last index of each log. If log A has made changes at the indexes 5 and 9, and log B was restored
// from a backup at index 7, B's list ends with A's index 5, and B lacks the change at index 9.

// maxLost limits the lost changes that a node remembers. One report has up to 100.
const maxLost = 400

// lastIndexes returns the index of each log's last change in the lists.
func lastIndexes(lists ...[]datadir.Change) map[uuid.UUID]uint64 {
	last := make(map[uuid.UUID]uint64)
	for _, c := range slices.Concat(lists...) {
		last[c.Log] = max(last[c.Log], c.Index)
	}
	return last
}

// compareChanges stores the changes of a related log that this log lacks. It does so whichever log
// continues, because a person may lift this log's fence after the other log is gone.
func (s *State) compareChanges(own, other Report) {
	if s.in.Partial {
		return // the store may not have the inherited changes yet
	}
	var found datadir.Lineage
	known := lastIndexes(own.Changes, s.Facts.Lost)
	for _, c := range other.Changes {
		if c.Log != own.Log && c.Index > known[c.Log] {
			c.Shared = shared(own, other)
			found.Lost = append(found.Lost, c)
		}
	}
	if own.YieldsTo == other.Log { // nobody has to repeat what the other log has, too
		found.Settled = sharedChanges(own, lastIndexes(other.Changes))
	}
	s.Facts.Lost, s.Facts.Settled = mergeChanges(s.Facts, found)
}

// sharedChanges returns the index of each log's last change that both this log and another have.
func sharedChanges(own Report, theirs map[uuid.UUID]uint64) map[uuid.UUID]uint64 {
	shared := lastIndexes(own.Changes)
	for log, index := range shared {
		shared[log] = min(index, theirs[log])
	}
	return shared
}

// mergeChanges returns the lost changes of a and b that neither has settled, oldest first.
func mergeChanges(a, b datadir.Lineage) (lost []datadir.Change, settled map[uuid.UUID]uint64) {
	settled = maps.Clone(a.Settled) // others may still be reading a's map
	for log, index := range b.Settled {
		if index > settled[log] {
			if settled == nil {
				settled = make(map[uuid.UUID]uint64)
			}
			settled[log] = index
		}
	}
	for _, c := range slices.Concat(a.Lost, b.Lost) {
		if c.Index > settled[c.Log] {
			lost = append(lost, c)
		}
	}
	order := func(a, b datadir.Change) int {
		return cmp.Or(
			a.At.Compare(b.At), bytes.Compare(a.Log[:], b.Log[:]),
			cmp.Compare(a.Index, b.Index), cmp.Compare(a.Text, b.Text),
		)
	}
	// Two nodes can disagree on Shared. The lower value warns of more positions.
	slices.SortFunc(lost, func(a, b datadir.Change) int { return cmp.Or(order(a, b), cmp.Compare(a.Shared, b.Shared)) })
	lost = slices.CompactFunc(lost, func(a, b datadir.Change) bool { return order(a, b) == 0 })
	return lost[max(0, len(lost)-maxLost):], settled
}

// Lost returns the manual changes that a person must repeat in the log that continues, oldest first.
func (s *State) Lost() (lost []oncelog.LostChange) {
	for _, c := range s.lost() {
		if c.Position > c.Shared {
			c.Text += fmt.Sprintf(" (careful: after position %d, the two logs have different events)", c.Shared)
		}
		lost = append(lost, oncelog.LostChange{ID: changeID(c), Log: c.Log.String(), At: c.At, Text: c.Text})
	}
	return lost
}

func (s *State) lost() (lost []datadir.Change) {
	f := s.fence()
	if f.YieldsTo == uuid.Nil {
		return s.Facts.Lost
	}
	// A fenced log shows its own changes, because the other log may be down or run an earlier version.
	for _, c := range s.in.Self.Changes {
		if c.Log != f.YieldsTo && c.Index > s.Facts.Settled[c.Log] {
			c.Shared = f.Shared
			lost = append(lost, c)
		}
	}
	return lost
}

func changeID(c datadir.Change) string { return fmt.Sprintf("%s/%d", c.Log, c.Index) }

// Dismiss removes the changes with these ids from Lost, and all earlier changes of the same logs. It
// ignores other ids, so a retry is safe, and a change that the person hasn't seen stays.
func (s *State) Dismiss(ids []string) {
	dismissed := slices.DeleteFunc(slices.Clone(s.lost()), func(c datadir.Change) bool {
		return !slices.Contains(ids, changeID(c))
	})
	s.Facts.Lost, s.Facts.Settled = mergeChanges(s.Facts, datadir.Lineage{Settled: lastIndexes(dismissed)})
}

// LastWords returns the report of a node that is about to stop permanently. Other logs learn its
// changes from it, but it's too old to make them wait.
func LastWords(r Report) Report {
	r.Age = memory
	return r
}
