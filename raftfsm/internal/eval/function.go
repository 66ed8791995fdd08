package eval

import (
	"strconv"

	"github.com/oncelog/oncelog"
)

// function is an [oncelog.FunctionKind] that is quick to compare. isNumeric and isPercentile rely on the order.
type function uint8

const (
	sum function = iota
	minimum
	maximum
	average
	// held is a sum of what holds reserve. Only the result for a meter has it, and it never decides a rank.
	held
	distinct
	last
	// The tally of a percentile stays empty until the result is finished.
	p50
	p90
	p95
	p99
)

var functionsByKind = map[oncelog.FunctionKind]function{
	oncelog.Sum: sum, oncelog.Min: minimum, oncelog.Max: maximum,
	oncelog.Avg: average, oncelog.Distinct: distinct, oncelog.Last: last,
	oncelog.P50: p50, oncelog.P90: p90, oncelog.P95: p95, oncelog.P99: p99,
}

// isNumeric reports whether [tally.add] computes the function.
func (f function) isNumeric() bool { return f <= held }

func (f function) isPercentile() bool { return f >= p50 }

// tally is the state of a function other than last, in one row.
type tally struct {
	// n is the number of values. For distinct, it's the number of different texts.
	n uint64
	// total is the sum, the least, the greatest or a percentile of the values.
	total decimal
}

const tallyBytes = 32

// add adds the values of another tally of the numeric function f, and returns by how many bytes the
// tally has grown.
func (t *tally) add(f function, other tally) (grown int) {
	wasWide := t.total.wide != nil
	switch {
	case other.n == 0:
	case f == sum || f == average || f == held:
		t.total = t.total.plus(other.total)
	case t.n == 0, f == minimum && other.total.compare(t.total) < 0, f == maximum && other.total.compare(t.total) > 0:
		t.total = other.total
	}
	t.n += other.n
	switch isWide := t.total.wide != nil; {
	case isWide == wasWide:
		return 0
	case isWide:
		return wideBytes
	}
	return -wideBytes
}

func (t *tally) result(f function) oncelog.Value {
	switch {
	case f == distinct:
		return oncelog.Value{Text: strconv.FormatUint(t.n, 10)}
	case t.n == 0 && f != sum && f != held:
		return oncelog.Value{Null: true}
	case f == average:
		return oncelog.Value{Text: t.total.mean(t.n)}
	}
	return oncelog.Value{Text: t.total.String()}
}

// latest is the state of the function last, in one row.
type latest struct {
	// id and timestamp belong to the event that text is from. id is 0 if there is none.
	id        uint64
	timestamp int64
	text      []byte
}

const latestBytes = 40

// add copies other if it's later, and returns by how many bytes l has grown.
func (l *latest) add(other latest) (grown int) {
	if !isLater(other.id, other.timestamp, l.id, l.timestamp) {
		return 0
	}
	before := cap(l.text)
	l.id = other.id
	l.timestamp = other.timestamp
	l.text = append(l.text[:0], other.text...)
	return cap(l.text) - before
}

// isLater reports whether an event replaces another as the last one. The position 0 stands for no event.
func isLater(id uint64, timestamp int64, otherID uint64, otherTimestamp int64) bool {
	if id == 0 || otherID == 0 {
		return id != 0
	}
	return timestamp > otherTimestamp || timestamp == otherTimestamp && id > otherID
}

func (l *latest) result() oncelog.Value { return oncelog.Value{Text: string(l.text), Null: l.id == 0} }
