package query

import (
	"time"
)

// period is a kind of window.
type period uint8

const (
	noWindow period = iota
	// partOfHour is a duration that divides an hour.
	partOfHour
	day
	week
	month
	year
)

// window divides time by the clock of a zone.
type window struct {
	period period
	// length is set for partOfHour.
	length time.Duration
	zone   *time.Location
}

var namedWindows = map[string]window{
	"":       {period: noWindow},
	"minute": {period: partOfHour, length: time.Minute},
	"hour":   {period: partOfHour, length: time.Hour},
	"day":    {period: day},
	"week":   {period: week},
	"month":  {period: month},
	"year":   {period: year},
}

func parseWindow(text, zone string) (w window, err error) {
	w, named := namedWindows[text]
	if !named {
		length, err := time.ParseDuration(text)
		if err != nil || length <= 0 || time.Hour%length != 0 {
			return w, &Error{
				"window", text,
				"use minute, hour, day, week, month, year, or a duration that divides an hour, such as 10s or 5m",
			}
		}
		w = window{period: partOfHour, length: length}
	}
	w.zone, err = LoadZone(zone)
	return w, err
}

const (
	hourNanos = int64(time.Hour)
	dayNanos  = 24 * hourNanos
)

// start returns the first instant of the window with this key; see [clock.key].
func (w *window) start(key int64) time.Time {
	if w.period == partOfHour {
		return time.Unix(0, key).In(w.zone)
	}
	return InZone(midnightOf(key), w.zone)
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
// two keys. For longer windows, it's the first date on the zone's calendar, in days since 1970.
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
	case week:
		return date - modulo(date+3, 7) // January 1, 1970 was three days after a Monday
	case month:
		return date - int64(midnightOf(date).Day()-1)
	case year:
		return date - int64(midnightOf(date).YearDay()-1)
	default:
		return date
	}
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
	if a %= b; a < 0 {
		return a + b
	}
	return a
}
