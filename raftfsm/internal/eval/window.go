package eval

import (
	"iter"
	"math"
	"time"

	"github.com/oncelog/oncelog"
)

// period is a kind of window.
type period uint8

const (
	noWindow period = iota
	// partOfHour is a duration that divides an hour.
	partOfHour
	// partOfDay is several hours that divide a day.
	partOfDay
	day
	week
	// severalDays is any other number of whole days.
	severalDays
	month
	year
)

// window divides time by the clock of a zone.
type window struct {
	period period
	// length is how far the zone's clock advances in a window, at most.
	length time.Duration
	zone   *time.Location
}

const (
	fullDay  = 24 * time.Hour
	fullWeek = 7 * fullDay
	leapYear = 366 * fullDay
)

var namedWindows = map[string]window{
	"":       {period: noWindow},
	"minute": {period: partOfHour, length: time.Minute},
	"hour":   {period: partOfHour, length: time.Hour},
	"day":    {period: day, length: fullDay},
	"week":   {period: week, length: fullWeek},
	"month":  {period: month, length: 31 * fullDay},
	"year":   {period: year, length: leapYear},
}

func parseWindow(text, zone string) (w window, err error) {
	w, named := namedWindows[oncelog.WindowName(text)]
	if !named {
		days, _ := ParseDuration(text)
		switch length, _ := time.ParseDuration(text); {
		case length > 0 && time.Hour%length == 0:
			w = window{period: partOfHour, length: length}
		case length > 0 && length < fullDay && length%time.Hour == 0 && fullDay%length == 0:
			w = window{period: partOfDay, length: length}
		case days > 0 && days <= leapYear && days%fullDay == 0:
			w = window{period: severalDays, length: days}
		default:
			return w, &Error{
				"window", text, "use minute, hour, day or 1d, week or 1w, month, year, " +
					"a duration that divides an hour, such as 5m, hours that divide a day, such as 6h, " +
					"or up to 366 whole days, such as 14d",
			}
		}
	}
	w.zone, err = LoadZone(zone)
	return w, err
}

// consistsOf reports whether each of these windows is made of whole windows of another kind.
func (w *window) consistsOf(part *window) bool {
	switch {
	case part.period == noWindow || w.period == noWindow:
		return false
	case part.period >= month: // months and years differ in length
		return w.period >= part.period
	case part.period > day && w.period >= month: // several days can span two months or years
		return false
	}
	// All other windows are counted from the same Monday's midnight, and months and years have whole days.
	return w.length%part.length == 0
}

// name returns the one spelling that a meter stores for a window.
func (w *window) name() string {
	for name, named := range namedWindows {
		// 31d isn't a month, but 168h is a week.
		if named.length == w.length && (named.period == w.period || named.period < month) {
			return name
		}
	}
	return DurationText(w.length)
}

// MeterWindow returns the one spelling that a meter stores for a window, such as "minute" for "60s". The error is
// an [*Error].
func MeterWindow(text string) (string, error) {
	w, err := parseWindow(text, "")
	return w.name(), err
}

const (
	hourNanos = int64(time.Hour)
	dayNanos  = 24 * hourNanos
)

// start returns the first instant of the window with this key; see [clock.key].
func (w *window) start(key int64) time.Time {
	switch w.period {
	case partOfHour:
		return time.Unix(0, key).In(w.zone)
	case partOfDay:
		return InZone(time.Unix(0, key).UTC(), w.zone)
	default:
		return InZone(midnightOf(key), w.zone)
	}
}

// midnightOf returns the start of a day in UTC, given in days since 1970.
func midnightOf(date int64) time.Time { return time.Unix(date*24*60*60, 0).UTC() }

// clock assigns timestamps to windows. It isn't safe for concurrent use.
type clock struct {
	window
	// hours caches the zone's offsets, because looking one up costs as much as reading a payload. It
	// covers more than a month, for events that aren't sorted by time.
	hours [1024]hourOffset
}

// hourOffset is the offset of a zone during one hour of UTC.
type hourOffset struct {
	hour   int64
	offset time.Duration
	// steady means that the offset doesn't change in this hour or the hour before it.
	known, steady bool
}

// key returns a number that identifies the window of a timestamp. Keys are sorted like their windows.
// For a part of an hour, the key is the window's first instant, so an hour that the zone repeats has
// two keys. For a part of a day, it's what the zone's clock shows at the start, so that window grows
// and shrinks like a day. For longer windows, it's the first date on the zone's calendar, in days since
// 1970.
func (c *clock) key(timestamp int64) int64 {
	offset, steady := c.offset(timestamp)
	local := timestamp + int64(offset)
	if c.period == partOfHour {
		start := timestamp - modulo(local, int64(c.length))
		if !steady && offsetAt(time.Unix(0, start), c.zone) != offset {
			// A change of the offset ends a window, and starts the next.
			return offsetChange(time.Unix(0, start), time.Unix(0, timestamp), c.zone).UnixNano()
		}
		return start
	}
	date := floorDiv(local, dayNanos)
	switch c.period {
	case partOfDay:
		return local - modulo(local, int64(c.length))
	case week, severalDays:
		// January 1, 1970 was three days after a Monday. Counting from there makes 14d two whole weeks.
		return date - modulo(date+3, int64(c.length/fullDay))
	case month:
		return date - int64(midnightOf(date).Day()-1)
	case year:
		return date - int64(midnightOf(date).YearDay()-1)
	default:
		return date
	}
}

// keyAndSpan returns the key of a timestamp, and a span around the timestamp in which all have this key.
func (c *clock) keyAndSpan(timestamp int64) (key, from, to int64) {
	offset, steady := c.offset(timestamp)
	if !steady {
		return c.key(timestamp), timestamp, timestamp + 1
	}
	// While the offset stays the same, a window can only start where the zone's clock shows a multiple of step.
	// That is only known for this hour.
	step, hour := min(int64(c.length), hourNanos), timestamp-modulo(timestamp, hourNanos)
	from = timestamp - modulo(timestamp+int64(offset), step)
	return c.key(timestamp), max(from, hour), min(from+step, hour+hourNanos)
}

// keyAround returns the key of the window that contains a shorter one; see [window.consistsOf].
func (c *clock) keyAround(part *window, key int64) int64 { return c.key(part.start(key).UnixNano()) }

// keys yields the keys of the windows from since up to until, in order. That includes the partial windows
// at both ends, but no window that the zone skips.
func (c *clock) keys(since, until int64) iter.Seq[int64] {
	return func(yield func(int64) bool) {
		// A window can only start where the clock shows a multiple of step, or where it jumps.
		step, last := int64(min(c.length, fullDay)), int64(math.MinInt64)
		for t := since; t < until; {
			if key := c.key(t); key > last { // a clock that is set back can return to an earlier window
				last = key
				if !yield(key) {
					return
				}
			}
			offset, _ := c.offset(t)
			next := t + step - modulo(t+int64(offset), step)
			if later, _ := c.offset(next); later != offset {
				next = offsetChange(time.Unix(0, t), time.Unix(0, next), c.zone).UnixNano()
			}
			t = next
		}
	}
}

// end returns the start of the first window after the one with a timestamp.
func (c *clock) end(timestamp time.Time) time.Time {
	own := c.key(timestamp.UnixNano())
	for key := range c.keys(timestamp.UnixNano(), nanosOf(timestamp.Add(2*c.length))) {
		if key != own {
			return c.start(key)
		}
	}
	return endOfTime
}

// All timestamps of events are in this range, which excludes its end.
var (
	startOfTime = time.Date(oncelog.MinYear, 1, 1, 0, 0, 0, 0, time.UTC)
	endOfTime   = time.Date(oncelog.MaxYear+1, 1, 1, 0, 0, 0, 0, time.UTC)
)

// nanosOf returns the nanoseconds since 1970 of the nearest time in that range. Other times could overflow.
func nanosOf(t time.Time) int64 {
	switch {
	case t.Before(startOfTime):
		t = startOfTime
	case t.After(endOfTime):
		t = endOfTime
	}
	return t.UnixNano()
}

func (c *clock) offset(timestamp int64) (offset time.Duration, steady bool) {
	hour := floorDiv(timestamp, hourNanos)
	h := &c.hours[uint64(hour)%uint64(len(c.hours))]
	if h.hour != hour || !h.known {
		start := time.Unix(0, hour*hourNanos)
		offset := offsetAt(start.Add(-time.Hour), c.zone)
		*h = hourOffset{
			hour: hour, offset: offset, known: true, steady: offset == offsetAt(start.Add(time.Hour), c.zone),
		}
	}
	if !h.steady {
		return offsetAt(time.Unix(0, timestamp), c.zone), false
	}
	return h.offset, true
}

// floorDiv and modulo round down, while Go's operators round a time before 1970 up.
func floorDiv(a, b int64) int64 {
	if a%b < 0 {
		return a/b - 1
	}
	return a / b
}

func modulo(a, b int64) int64 {
	a %= b
	if a < 0 {
		return a + b
	}
	return a
}
