package eval

// Shortcuts reports which ways to handle many groups the fold is using.
func (f *Fold) Shortcuts() map[string]bool {
	return map[string]bool{
		"grid": f.grid.rows != nil, "no grid": f.grid.isTooLarge, "subtotals": f.subtotalBytes() > 0, "list": f.table.rows.isList,
	}
}

// EndListsAfter makes a fold that lists its events try again sooner.
func (f *Fold) EndListsAfter(merges int) { f.lists = min(f.lists, merges) }
