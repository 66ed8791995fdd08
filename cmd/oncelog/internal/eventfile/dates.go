package eventfile

import (
	"errors"
	"fmt"
	"io"
	"math"
	"regexp"
	"strconv"
	"strings"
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

// localDate is a timestamp whose year comes last, such as 14.11.2026 or 11/14/2026 3:05 PM.
type localDate struct {
	text          string
	first, second int
	// clock is the time of day and the zone as in ISO 8601, or "".
	year, clock string
}

var localDateForm = regexp.MustCompile(`^(\d\d?)[./-](\d\d?)[./-](\d{4}|\d\d)` +
	`(?:,?[ T]+(\d\d?)(:[\d:.,]+)(?:\pZ?((?i:[AP]M))\b)?(.*))?$`)

func parseLocalDate(text string) (d localDate, ok bool) {
	parts := localDateForm.FindStringSubmatch(strings.TrimSpace(text))
	if parts == nil {
		return d, false
	}
	number := func(i int) int {
		n, _ := strconv.Atoi(parts[i]) // it has only digits
		return n
	}
	d = localDate{text: parts[0], first: number(1), second: number(2), year: parts[3]}
	if parts[4] == "" {
		return d, true
	}
	hour := number(4)
	switch half := strings.ToUpper(parts[6]); {
	case half == "AM" && hour == 12:
		hour = 0
	case half == "PM" && hour < 12:
		hour += 12
	}
	d.clock = fmt.Sprintf("T%02d%s%s", hour, parts[5], parts[7])
	return d, true
}

func (d localDate) in(order DateOrder) (time.Time, error) {
	day, month := d.first, d.second
	if order == MonthFirst {
		day, month = month, day
	}
	if short, err := time.Parse("06", d.year); err == nil {
		d.year = short.Format("2006")
	}
	return oncelog.ParseTimestamp(fmt.Sprintf("%s-%02d-%02d%s", d.year, month, day, d.clock))
}

func (d localDate) isPossible() bool {
	_, errDay := d.in(DayFirst)
	_, errMonth := d.in(MonthFirst)
	return errDay == nil || errMonth == nil
}

// evidence has, for each order, the first date that is only valid in that order.
type evidence map[DateOrder]string

func (e evidence) add(d localDate) {
	_, errDay := d.in(DayFirst)
	_, errMonth := d.in(MonthFirst)
	switch {
	case errDay == nil && errMonth != nil && e[DayFirst] == "":
		e[DayFirst] = d.text
	case errMonth == nil && errDay != nil && e[MonthFirst] == "":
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
	if len(date.year) == 4 && !date.isPossible() { // --date-order wouldn't help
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
	return date.in(order)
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
