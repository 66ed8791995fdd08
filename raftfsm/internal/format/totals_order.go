package format

import (
	"bytes"
	"cmp"
	"slices"
)

// sortedRow is a row with the start of what it's sorted by. Most comparisons need nothing else, so
// they don't have to fetch the rows' keys from all over the memory.
type sortedRow struct {
	window uint64
	// lead is the start of the group's texts, or the group's rank.
	lead   uint64
	number uint32
}

// windowKey returns the key of the row's window; see [clock.key].
func (r sortedRow) windowKey() int64 { return int64(r.window ^ 1<<63) }

// group is the rows with the same texts, in all windows.
type group struct {
	// score decides the group's rank.
	score decimal
	// The group's rows are from up to, but not including, to in a list of sorted rows.
	from, to uint32
}

const (
	sortedRowBytes = 24
	groupBytes     = 32
)

// sorted returns the rows of the response in their order, and the number of groups that top has left
// out.
func (t *table) sorted() (rows []sortedRow, otherGroups uint64) {
	rows = make([]sortedRow, t.rows.len)
	for i := range rows {
		rows[i] = sortedRow{window: t.windowOf(i), lead: Group(t.groupOf(i)).Lead(), number: uint32(i)}
	}
	if p := t.plan; p.empty == nil && p.window.period != noWindow && slices.Contains(p.functions, held) {
		// A window that has only holds is an empty one.
		rows = slices.DeleteFunc(rows, func(row sortedRow) bool { return *t.counts.at(int(row.number)) == 0 })
	}
	if t.plan.top > 0 {
		rows, otherGroups = t.keepTop(rows)
	}
	slices.SortFunc(rows, func(a, b sortedRow) int {
		if a.window != b.window {
			return cmp.Compare(a.window, b.window)
		}
		return t.compareGroups(a, b)
	})
	return rows, otherGroups
}

// keepTop returns the rows of the groups with the greatest scores, each with its group's rank as its
// lead, and the number of the other groups.
func (t *table) keepTop(rows []sortedRow) (kept []sortedRow, otherGroups uint64) {
	slices.SortFunc(rows, t.compareGroups)
	groups := make([]group, 0, len(rows))
	firstSum := slices.Index(t.plan.functions, sum)
	for i, row := range rows {
		number := int(row.number)
		if i == 0 || !bytes.Equal(t.groupOf(number), t.groupOf(int(rows[i-1].number))) {
			groups = append(groups, group{from: uint32(i)})
		}
		score := decimal{narrow: int128{lo: *t.counts.at(number)}} // the scale doesn't affect the ranks
		if firstSum >= 0 {
			score = t.tallies[firstSum].at(number).total
		}
		g := &groups[len(groups)-1]
		g.score = g.score.plus(score)
		g.to = uint32(i + 1)
	}
	// The rows are sorted by their texts, so from breaks a tie by text.
	slices.SortFunc(groups, func(a, b group) int {
		return cmp.Or(b.score.compare(a.score), cmp.Compare(a.from, b.from))
	})
	for rank, g := range groups {
		for i := g.from; i < g.to; i++ {
			rows[i].lead = uint64(rank)
		}
	}
	kept = slices.DeleteFunc(rows, func(row sortedRow) bool { return row.lead >= uint64(t.plan.top) })
	return kept, uint64(max(0, len(groups)-t.plan.top))
}

// sortable returns a byte of a row's key in a form that sorts correctly. endOfText wraps around
// to 0, so a text comes before the texts that continue it. nullText becomes the greatest byte.
func sortable(c byte) byte { return c + 1 }

// Lead returns the start of the texts as a number. Groups with different leads are sorted like these.
func (g Group) Lead() (lead uint64) {
	for i, c := range g[:min(len(g), 8)] {
		lead |= uint64(sortable(c)) << (56 - 8*i)
	}
	return lead
}

func (t *table) compareGroups(a, b sortedRow) int {
	if a.lead != b.lead {
		return cmp.Compare(a.lead, b.lead)
	}
	return Group(t.groupOf(int(a.number))).Compare(t.groupOf(int(b.number)))
}

// Compare orders the groups of a result by their texts.
func (g Group) Compare(other Group) int {
	for i := range min(len(g), len(other)) { // with the same number of texts, neither is a prefix of the other
		if g[i] != other[i] {
			return cmp.Compare(sortable(g[i]), sortable(other[i]))
		}
	}
	return 0
}
