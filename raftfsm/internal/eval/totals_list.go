package eval

// If nearly every event of a full fold has had its own row, looking for rows in the fold is wasted. So the fold only
// lists its next events, each as a new row, and the merge joins them. This only affects the speed.

const (
	// listRows is the length of a list, which should stay in the CPU's cache.
	listRows = 1 << 14
	// listsPerTry is how many lists a fold makes before it tries again, because later events may have fewer groups.
	listsPerTry = 256
	// listedBytes limits lists to results below this size. Each row of a list counts as new, so near
	// the limit, a total could fail with columns and succeed without them.
	listedBytes = 176 << 20
)

// CanGrow reports whether a higher limit would let a full fold keep its rows for longer.
func (f *Fold) CanGrow() bool { return !f.table.rows.isList }

// nextLists returns [batchState.lists] for the time after the fold's merge.
func (f *Fold) nextLists(resultBytes int) int {
	t := &f.table
	if resultBytes > listedBytes {
		return 0
	}
	if f.lists > 0 {
		return f.lists - 1
	}
	if f.memo == nil || t.rows.len < listRows {
		return 0
	}
	if 2*t.events() < 3*uint64(t.rows.len) {
		return listsPerTry
	}
	return 0
}

// listEvents sets f.rows to a new row for each event.
func (f *Fold) listEvents(b *Batch) {
	t := &f.table
	for _, slot := range t.plan.by {
		b.Fields[slot].Preload()
	}
	first := t.rows.len
	for j := range f.rows {
		f.rows[j] = uint32(t.rows.push(f.keyOf(b, j)))
	}
	t.startRows(first)
}
