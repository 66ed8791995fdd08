package fieldindex

// Indexed returns the first id that retention has kept, and the id up to which the index covers all events.
// ok is false if no field is indexed.
func (ix *Indexer) Indexed() (from, through uint64, ok bool) {
	if len(ix.config.Fields) == 0 {
		return 0, 0, false
	}
	x := ix.Live()
	from = ix.store.Horizon().First
	for through = from - 1; ; {
		if gap, ok := x.GapAt(through+1, ix.store.Horizon()); ok {
			through = gap.Last
			continue
		}
		first, _ := x.RangeOf(through + 1)
		f := x.File(first)
		if f == nil || !f.verified.Load() || f.Last <= through {
			return from, through, true
		}
		through = f.Last
	}
}

// Coverage reports how far the index's files have come.
type Coverage struct {
	// Covered and Uncovered count the positions from the first that retention has kept.
	Covered, Uncovered uint64
	// The files cover all events starting with the position Since, except the newest.
	Since uint64
	// Bytes is the size of the files.
	Bytes uint64
}

// Coverage returns the zero value if the store has neither an index nor columns.
func (ix *Indexer) Coverage() (c Coverage) {
	x := ix.Live()
	if x == nil {
		return c
	}
	from, newest := ix.store.Horizon().First, ix.store.LastID()
	c.Since = newest + 1
	hasGap := false
	for last := newest; last >= from; {
		if gap, ok := x.GapAt(last, ix.store.Horizon()); ok {
			start := max(gap.First, from)
			if !hasGap {
				c.Since = start
			}
			c.Covered += last - start + 1
			last = start - 1
			continue
		}
		first, _ := x.RangeOf(last)
		start := max(first, from)
		f := x.File(first)
		if f != nil {
			c.Bytes += uint64(f.Size)
		}
		covered := uint64(0)
		if f != nil && f.verified.Load() && f.Last >= start {
			covered = min(f.Last, last) - start + 1
		}
		// The newest range is always a little behind.
		hasGap = hasGap || covered <= last-start && c.Covered > 0
		if covered > 0 && !hasGap {
			c.Since = start
		}
		c.Covered += covered
		c.Uncovered += last - start + 1 - covered
		last = first - 1
	}
	return c
}
