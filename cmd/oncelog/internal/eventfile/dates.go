package eventfile

import (
	"errors"
	"fmt"
	"maps"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/query"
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
	// Parsing takes long, so it comes last.
	switch {
	case e[DayFirst] == "" && d.first > 12 && d.fits(DayFirst):
		e[DayFirst] = d.text
	case e[MonthFirst] == "" && d.second > 12 && d.fits(MonthFirst):
		e[MonthFirst] = d.text
	}
}

// orderError means that the order of an input's dates is unknown. No line can be skipped to get past it.
type orderError struct{ error }

// dates finds and parses the timestamps of one input, whose dates all have the same order.
type dates struct {
	options  Options
	findings *findings
	seen     evidence
	// isSurvey is set in a first pass, which only decides the order at its end. needsOrder is its first date that
	// needs one, and hasOthers is set once a timestamp hasn't.
	isSurvey   bool
	needsOrder *LineError
	hasOthers  bool
	// If no flag decides the time, it comes from the field "timestamp". In a log, isPerLine is then set, and each line
	// decides for itself. In other inputs, mayImply is set until a payload has a time there. implied then takes the
	// place of [Payloads.Time], unless hasUntimed shows that an earlier payload had none.
	isPerLine, mayImply, hasUntimed bool
	implied                         []Field
}

func newDates(o Options, found *findings) *dates {
	d := &dates{options: o, findings: found, seen: evidence{}, implied: o.impliedTime}
	maps.Copy(d.seen, o.seenDates)
	if p := o.Payloads; p != nil && len(p.Time) == 0 && p.Timestamp.IsZero() && !p.IsNow {
		d.isPerLine = p.Lines
		d.mayImply = !p.Lines && d.implied == nil && !o.isChecked
	}
	return d
}

// areUnused reports whether the input contains only payloads, and no field has their timestamps.
func (d *dates) areUnused() bool {
	return d.options.Payloads != nil && len(d.options.Payloads.Time)+len(d.implied) == 0
}

// in returns the timestamp in some fields of a payload.
func (d *dates) in(payload []byte, fields []Field) (time.Time, error) {
	names, values := make([]string, len(fields)), make([]string, len(fields))
	for i := range fields {
		value, _, err := fields[i].of(payload)
		if err != nil {
			return time.Time{}, err
		}
		names[i], values[i] = fields[i].name, strings.TrimSpace(value)
	}
	text := strings.Join(values, " ")
	at, err := d.parse(text)
	if err != nil {
		return at, fmt.Errorf("%s %.40q %w", strings.Join(names, " and "), text, err)
	}
	return at, nil
}

func (d *dates) parse(text string) (time.Time, error) {
	at, hasOffset, err := d.wallClock(text)
	switch {
	case err != nil || hasOffset:
		return at, err
	case d.options.Zone != nil:
		return query.InZone(at, d.options.Zone).UTC(), nil
	case !strings.Contains(text, ":") && at.Equal(at.Truncate(24*time.Hour)): // a date without a time
		return at, nil
	}
	advice := "add --zone with its time zone, such as --zone Europe/Berlin or --zone UTC"
	if d.isPerLine {
		return at, errors.New("has no offset; " + advice) // A doubt would stop the log.
	}
	if d.implied != nil {
		advice += "; " + adviceOnNow
	}
	d.findings.doubt("--zone", "the time %.40q has no offset; %s", text, advice)
	return at, nil
}

// wallClock is [oncelog.ParseWallClock] for the forms of a [localDate] too.
func (d *dates) wallClock(text string) (_ time.Time, hasOffset bool, _ error) {
	at, hasOffset, err := oncelog.ParseWallClock(text)
	if err == nil {
		d.hasOthers = true
		return at, hasOffset, nil
	}
	date, ok := parseLocalDate(text)
	if !ok {
		return at, false, err
	}
	order, err := d.orderOf(date)
	if err != nil {
		return at, false, err
	}
	return oncelog.ParseWallClock(date.iso(order))
}

// orderOf notes a date's evidence, and returns the order to read it in.
func (d *dates) orderOf(date localDate) (DateOrder, error) {
	switch {
	case date.isClear:
		d.hasOthers = true
		return DayFirst, nil
	case len(date.year) == 4 && !date.fits(DayFirst) && !date.fits(MonthFirst): // --date-order wouldn't help
		return "", errors.New("is not a valid date, whether it begins with the day or with the month")
	case len(date.year) == 2 && d.options.DateOrder == "":
		return "", errors.New("could also begin with the year; if it ends with the year, add --date-order dmy or mdy")
	}
	d.seen.add(date)
	if !d.isSurvey {
		return d.order()
	}
	if d.needsOrder == nil {
		d.needsOrder = &LineError{Line: d.findings.text.line, Err: fmt.Errorf("the date %.40q", date.text)}
	}
	if date.fits(DayFirst) {
		return DayFirst, nil
	}
	return MonthFirst, nil
}

// orderFault returns an error if a survey hasn't found the order that the input's dates need.
func (d *dates) orderFault() error {
	// A log mixes formats, and a line without a usable time gets the current one.
	if p := d.options.Payloads; d.needsOrder == nil || p != nil && p.Lines && d.hasOthers {
		return nil
	}
	if _, err := d.order(); err != nil {
		return fmt.Errorf("%w %w", d.needsOrder, err)
	}
	return nil
}

// order returns the only order that fits the flag and the evidence.
func (d *dates) order() (DateOrder, error) {
	given, shown := d.options.DateOrder, DayFirst
	if d.seen[DayFirst] == "" {
		shown = MonthFirst
	}
	switch {
	case len(d.seen) == 2:
		return "", orderError{fmt.Errorf("is among dates of both orders, such as %.40q and %.40q; correct them, or publish "+
			"each part separately with its --date-order", d.seen[DayFirst], d.seen[MonthFirst])}
	case len(d.seen) == 0 && given == "":
		return "", orderError{errors.New("could begin with the day or with the month; " +
			"add --date-order dmy for the day, or --date-order mdy for the month")}
	case len(d.seen) == 0 || given == shown:
		return given, nil
	case given != "":
		return "", orderError{fmt.Errorf("can't be read with --date-order %s, because %.40q has %s",
			given, d.seen[shown], orderNames[shown])}
	}
	d.findings.warn("--date-order", "dates are read with %s, because %.40q allows no other order",
		orderNames[shown], d.seen[shown])
	return shown, nil
}
