package eval

// FormsOfSum returns what the result has memory for in its first function.
func (r *Result) FormsOfSum() (forms []string) {
	if len(r.table.tallies[0].pages) > 0 {
		forms = append(forms, "tallies")
	}
	if cap(r.table.subtotals[0].multiples) > 0 {
		forms = append(forms, "multiples")
	}
	return forms
}

// Shortcuts reports which ways to handle many groups the fold is using.
func (f *Fold) Shortcuts() map[string]bool {
	return map[string]bool{
		"grid": f.grid.rows != nil, "no grid": f.grid.isTooLarge, "subtotals": f.table.subtotalBytes() > 0, "list": f.table.rows.isList,
	}
}

// EndListsAfter makes a fold that lists its events try again sooner.
func (f *Fold) EndListsAfter(merges int) { f.lists = min(f.lists, merges) }

const CounterCells = counterCells

// Counter returns the cells of the fold's first counter.
func (f *Fold) Counter() []uint32 { return f.table.histograms[0].counter.cells }

// Len returns the number of rows.
func (r *Result) Len() int { return r.table.rows.len }

// ShortKeyBytes returns the memory of the result's table of short keys.
func (r *Result) ShortKeyBytes() int { return r.short.bytes() }
