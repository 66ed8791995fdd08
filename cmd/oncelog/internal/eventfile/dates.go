package eventfile

import (
	"errors"
	"fmt"
	"io"
	"math"
	"time"

	"github.com/oncelog/oncelog"
)

// DateOrder determines how to read a date such as 01/02/2026. If it's "", the input's dates must show their order.
type DateOrder string

// These are the values of --date-order.
const (
	DayFirst   DateOrder = "dmy"
	MonthFirst DateOrder = "mdy"
)

var orderNames = map[DateOrder]string{DayFirst: "the day first", MonthFirst: "the month first"}

// evidence has, for each order, the first date that is only valid in that order.
type evidence map[DateOrder]string

func (e evidence) add(d localDate) {
	switch day, month := d.fits(DayFirst), d.fits(MonthFirst); {
	case day && !month && e[DayFirst] == "":
		e[DayFirst] = d.text
	case month && !day && e[MonthFirst] == "":
		e[MonthFirst] = d.text
	}
}

// orderError means that the order of an input's dates is unknown. No line can be skipped to get past it.
type orderError struct{ error }

// dates parses the timestamps of one input, whose dates all have the same order.
type dates struct {
	options  Options
	warnings *warnings
	// again reads the input from its start. It's nil for a pipe, and after the survey.
	again io.Reader
	seen  evidence
}

// newDates must be called before anything is read from source.
func newDates(source io.Reader, o Options, w *warnings) *dates {
	d := &dates{options: o, warnings: w, seen: evidence{}}
	file, ok := source.(interface {
		io.ReaderAt
		io.Seeker
	})
	if !ok {
		return d
	}
	if start, err := file.Seek(0, io.SeekCurrent); err == nil {
		d.again = io.NewSectionReader(file, start, math.MaxInt64-start)
	}
	return d
}

func (d *dates) parse(text string) (time.Time, error) {
	at, err := oncelog.ParseTimestamp(text)
	if err == nil {
		return at, nil
	}
	date, ok := parseLocalDate(text)
	if !ok {
		return at, err
	}
	if date.isClear {
		return oncelog.ParseTimestamp(date.iso(DayFirst))
	}
	if len(date.year) == 4 && !date.fits(DayFirst) && !date.fits(MonthFirst) { // --date-order wouldn't help
		return at, errors.New("is not a valid date, whether it begins with the day or with the month")
	}
	if len(date.year) == 2 && d.options.DateOrder == "" {
		return at, errors.New("could also begin with the year; if it ends with the year, add --date-order dmy or mdy")
	}
	d.survey()
	d.seen.add(date)
	order, err := d.order()
	if err != nil {
		return at, orderError{err}
	}
	return oncelog.ParseTimestamp(date.iso(order))
}

// survey collects the evidence of a whole file. It only runs once a date needs it, so other files are read once.
func (d *dates) survey() {
	if d.again == nil {
		return
	}
	input, err := open(d.again, d.options, new(warnings), func(text string) (time.Time, error) {
		if date, ok := parseLocalDate(text); ok && (len(date.year) == 4 || d.options.DateOrder != "") {
			d.seen.add(date)
		}
		return time.Now(), nil
	})
	d.again = nil
	for err == nil { // publishing reports any error when it gets there
		_, err = input.read()
		if invalid, ok := errors.AsType[*LineError](err); ok && invalid.Skippable {
			err = nil
		}
	}
}

// order returns the only order that fits the flag and the evidence.
func (d *dates) order() (DateOrder, error) {
	given, shown := d.options.DateOrder, DayFirst
	if d.seen[DayFirst] == "" {
		shown = MonthFirst
	}
	switch {
	case len(d.seen) == 2:
		return "", fmt.Errorf("is among dates of both orders, such as %.40q and %.40q; correct them, or publish "+
			"each part separately with its --date-order", d.seen[DayFirst], d.seen[MonthFirst])
	case len(d.seen) == 0 && given == "":
		return "", errors.New("could begin with the day or with the month; " +
			"add --date-order dmy for the day, or --date-order mdy for the month")
	case len(d.seen) == 0 || given == shown:
		return given, nil
	case given != "":
		return "", fmt.Errorf("can't be read with --date-order %s, because %.40q has %s",
			given, d.seen[shown], orderNames[shown])
	}
	d.warnings.add("--date-order", "dates are read with %s, because %.40q allows no other order",
		orderNames[shown], d.seen[shown])
	return shown, nil
}
