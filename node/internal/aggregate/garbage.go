package aggregate

import (
	"iter"
	"runtime"
	"runtime/metrics"
)

const (
	// largeBytes is how much memory all aggregations can hold before limitGarbage does anything.
	largeBytes = 64 << 20
	// garbageBytes is how much garbage is never worth an extra collection.
	garbageBytes = 32 << 20
	// rowsPerCheck is how many rows are sent between two looks at the garbage.
	rowsPerCheck = 1 << 13
)

// limitGarbage keeps large results from raising the amount of garbage. Go lets garbage grow in
// proportion to the live heap, and each block that a scan reads becomes garbage. So a result of
// 170 MiB would cost a node 360 MiB. Instead, the collector runs about as often as it would without
// the results. That's cheap, because they contain few pointers.
func (m *memory) limitGarbage() {
	held := m.held.Load()
	if held < largeBytes {
		return
	}
	if !m.collecting.TryLock() {
		return
	}
	defer m.collecting.Unlock()
	samples := []metrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}, {Name: "/gc/heap/live:bytes"}}
	metrics.Read(samples)
	heap, live := int64(samples[0].Value.Uint64()), int64(samples[1].Value.Uint64())
	if heap-live > max(garbageBytes, (live-held)/2) {
		runtime.GC()
	}
}

// limitingGarbage yields the rows, whose texts become garbage, too.
func limitingGarbage[Row any](m *memory, rows iter.Seq[Row]) iter.Seq[Row] {
	return func(yield func(Row) bool) {
		n := 0
		for row := range rows {
			n++
			if n%rowsPerCheck == 0 {
				m.limitGarbage()
			}
			if !yield(row) {
				return
			}
		}
	}
}
