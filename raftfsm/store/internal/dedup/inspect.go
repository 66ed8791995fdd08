package dedup

import "maps"

// Inspection describes what a [Finder] has in memory. With it, the store's tests prove that their keys have taken
// each step.
type Inspection struct {
	// Segments is how many segments the recent keys take.
	Segments int
	// YoungFrom changes whenever the filter of young keys starts again.
	YoungFrom uint64
	Tables    []InspectedTable
	// Neighbors has the content of the locality cache.
	Neighbors map[Key]Value
}

// InspectedTable is one of the listed tables.
type InspectedTable struct {
	Path   string
	IsIdle bool
	// Parts is what the table may load: 0 for nothing, 1 for its index, and 2 for its filter too.
	Parts int
}

// Inspect returns a description of the finder's memory.
func (f *Finder) Inspect() Inspection {
	i := Inspection{Segments: len(f.recent.segments), YoungFrom: uint64(f.young.from), Neighbors: map[Key]Value{}}
	for _, t := range f.tables.all {
		i.Tables = append(i.Tables, InspectedTable{t.path, f.tables.isIdle(t), int(t.allowed)})
	}
	maps.Copy(i.Neighbors, f.locality.old)
	maps.Copy(i.Neighbors, f.locality.young)
	return i
}
