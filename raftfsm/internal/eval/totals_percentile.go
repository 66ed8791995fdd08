package eval

// A percentile is the value at the nearest rank: of n values in ascending order, p95 is the one at 0.95 × n, rounded
// up and counted from 1. For 10, 20, 20 and 70, p50 is the second value, and p90 is the fourth.

// percents has the percentage of each percentile.
var percents = [...]uint64{p50: 50, p90: 90, p95: 95, p99: 99}

// rowStartBytes is the memory that finding percentiles needs for each row.
const rowStartBytes = 4

// findPercentiles sets the tallies of the percentiles in some rows. It uses the histograms up.
func (t *table) findPercentiles(rows []sortedRow) {
	if len(t.histograms) == 0 {
		return
	}
	starts := make([]uint32, t.rows.len+1)
	for _, in := range t.plan.inputs {
		if !in.hasPercentiles {
			continue
		}
		h := &t.histograms[in.histogram]
		bins := h.sortByRow(starts)
		for _, row := range rows {
			t.setPercentiles(int(row.number), in.functions, h, bins[starts[row.number]:starts[row.number+1]])
		}
	}
	clear(t.histograms)
}

// setPercentiles computes the percentiles among some functions from the bins of a row.
func (t *table) setPercentiles(row int, functions []int, h *histogram, bins []uint32) {
	var n uint64
	for _, b := range bins {
		n += h.bins.at(int(b)).count
	}
	for _, i := range functions {
		if f := t.plan.functions[i]; f.isPercentile() && n > 0 {
			*t.tallies[i].at(row) = tally{n, h.atRank(bins, (n*percents[f]+99)/100)}
		}
	}
}

// sortByRow returns the indexes of all bins, and sets where each row starts among them. It overwrites the slots, so
// that it needs no memory.
func (h *histogram) sortByRow(starts []uint32) (bins []uint32) {
	clear(starts)
	for i := range h.len {
		starts[h.bins.at(i).row]++
	}
	for row := 1; row < len(starts); row++ {
		starts[row] += starts[row-1]
	}
	// Each element is now the end of its row, and moves to the start while the row is filled.
	bins = h.slots[:h.len]
	for i := range h.len {
		start := &starts[h.bins.at(i).row]
		*start--
		bins[*start] = uint32(i)
	}
	return bins
}

// atRank returns the value at a rank among the events of some bins, which it reorders. It's Hoare's quickselect, so it
// takes linear time. The bins have different numbers, and a hash picks the pivots, so no data is especially slow.
func (h *histogram) atRank(bins []uint32, rank uint64) decimal {
	for {
		chosen := h.bins.at(int(bins[0])).hash() % uint64(len(bins))
		bins[0], bins[chosen] = bins[chosen], bins[0]
		pivot, others := h.bins.at(int(bins[0])), bins[1:]
		less, events := h.partition(others, h.number(pivot))
		switch {
		case rank <= events:
			bins = others[:less]
		case rank <= events+pivot.count:
			return h.number(pivot)
		default:
			bins = others[less:]
			rank -= events + pivot.count
		}
	}
}

// partition moves the bins below a number to the front. It returns how many they are, and how many events they have.
func (h *histogram) partition(bins []uint32, pivot decimal) (less int, events uint64) {
	for j, i := range bins {
		if j%pageLen == 0 {
			h.preload(bins[j:min(j+pageLen, len(bins))])
		}
		if b := h.bins.at(int(i)); h.number(b).compare(pivot) < 0 {
			bins[j], bins[less] = bins[less], i
			less++
			events += b.count
		}
	}
	return less, events
}
