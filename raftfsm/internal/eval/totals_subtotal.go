package eval

import "github.com/oncelog/oncelog/raftfsm/internal/column"

// subtotal has a part of a sum for each of a fold's rows: the plain numbers with one unit, such as all that have two
// decimal places. It takes a quarter of the tallies' memory, so more rows stay in the CPU's cache.
//
// Invariant: a row's sum in the fold is its tally plus digits × unit.
type subtotal struct {
	// unit is that of [column.Numbers.Of]. It's 0 until there is a plain number.
	unit   int64
	digits paged[uint64]
}

const (
	// fullDigits is where a subtotal accepts no more. A number has at most 45 bits, so the digits still fit an int64.
	fullDigits = 1 << 62
	// unitSample is how many numbers decide the unit.
	unitSample = 64
)

func (f *Fold) subtotalBytes() (bytes int) {
	for i := range f.subtotals {
		bytes += 8 * pageLen * len(f.subtotals[i].digits.pages)
	}
	return bytes
}

// addToSubtotal is [table.addPlainNumbers] for a sum.
func (f *Fold) addToSubtotal(i int, numbers *column.Numbers, codes []uint64) (hasOthers bool) {
	t := &f.table
	if f.subtotals == nil {
		f.subtotals = make([]subtotal, len(t.tallies))
	}
	s := &f.subtotals[i]
	if s.unit == 0 {
		s.unit = usualUnit(numbers, codes[:min(len(codes), unitSample)])
	}
	if s.unit == 0 {
		return t.addPlainNumbers(i, numbers, codes, f.rows)
	}
	for len(s.digits.pages)*pageLen < t.rows.len {
		s.digits.grow()
	}
	for j := 0; ; j++ {
		j += s.add(numbers, codes[j:], f.rows[j:])
		if j == len(codes) {
			return hasOthers
		}
		isOther := t.addPlainNumbers(i, numbers, codes[j:j+1], f.rows[j:])
		hasOthers = hasOthers || isOther
	}
}

// usualUnit returns the first code's unit if at least three quarters of the codes have it, and otherwise 0.
func usualUnit(numbers *column.Numbers, codes []uint64) int64 {
	_, first := numbers.Of(codes[0])
	same := 0
	for _, code := range codes {
		if _, unit := numbers.Of(code); unit == first {
			same++
		}
	}
	if 4*same < 3*len(codes) {
		return 0
	}
	return first
}

// add adds up codes until one has another unit, or its row is full. It returns how many it has added.
func (s *subtotal) add(numbers *column.Numbers, codes []uint64, rows []uint32) int {
	rows = rows[:len(codes)]
	all, wanted := s.digits, s.unit
	for j, code := range codes {
		digits, unit := numbers.Of(code)
		to := all.at(int(rows[j]))
		if unit != wanted || *to >= fullDigits {
			return j
		}
		*to += digits
	}
	return len(codes)
}

// carrySubtotals moves the subtotals into the tallies. A sum doesn't depend on its tally's number of values.
func (f *Fold) carrySubtotals() {
	t := &f.table
	for i, s := range f.subtotals {
		for row := range min(t.rows.len, len(s.digits.pages)*pageLen) {
			t.indirect += t.tallies[i].at(row).add(sum, tally{1, decimal{narrow: product(*s.digits.at(row), s.unit)}})
		}
	}
	f.subtotals = nil
}
