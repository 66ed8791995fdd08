package eventfile

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// schema describes the columns that a table needs, and how a row becomes an event.
type schema struct {
	// required is only empty for a table without ids.
	required []string
	// name returns the name of a column with this heading.
	name func(heading string) string
	// check returns an error if the columns can't be used.
	check func(columns []string) error
	event func(row) (oncelog.Event, error)
	// lazyQuotes allows quotes that aren't escaped.
	lazyQuotes bool
	// trims removes the white space around each field.
	trims bool
	// respell implements spelledAs. It is only set if flags name the columns.
	respell func(columns []string, found *findings) *schema
}

// spelledAs returns a schema that has its names in the same case as these columns, and tells found which
// names differ.
func (s *schema) spelledAs(columns []string, found *findings) *schema {
	if s.respell == nil {
		return s
	}
	return s.respell(columns, found)
}

// row is a row of a table that has a field for each column.
type row struct {
	columns, fields []string
	separator       string
	// part is the number of repeated headers before the row, as in files that were joined.
	part uint32
}

// found returns how many of the required columns are among these.
func (s *schema) found(columns []string) (n int) {
	for _, name := range s.required {
		if slices.Contains(columns, name) {
			n++
		}
	}
	return n
}

// Stored events also have the storedColumns, which are ignored.
var (
	eventColumns  = []string{"topic", "event_id", "timestamp", "source", "payload"}
	storedColumns = []string{"id", "processed_at"}
)

// eventSchema describes a table that has a column for each field of an event.
func eventSchema(d *dates) *schema {
	return &schema{
		required: eventColumns,
		name: func(heading string) string {
			return strings.ReplaceAll(strings.ToLower(strings.TrimSpace(heading)), " ", "_")
		},
		check: checkEventColumns,
		event: func(r row) (oncelog.Event, error) { return eventInRow(r, d) },
		// The quotes in a payload may not be escaped. If that causes a mix-up, the row has too few
		// fields, or the payload isn't JSON.
		lazyQuotes: true,
	}
}

func checkEventColumns(columns []string) error {
	if !slices.ContainsFunc(columns, func(name string) bool { return slices.Contains(eventColumns, name) }) {
		return errNoEventColumns
	}
	for _, name := range columns {
		if name != "" && !slices.Contains(eventColumns, name) && !slices.Contains(storedColumns, name) {
			return fmt.Errorf("the column %q is not a field of an event: %s", name, strings.Join(eventColumns, ", "))
		}
	}
	for _, name := range eventColumns {
		if !slices.Contains(columns, name) {
			return fmt.Errorf("there is no column with the name %q", name)
		}
	}
	return nil
}

var errNoEventColumns = errors.New(`is neither an event nor the names of its columns; events are JSON, ` +
	`as "oncelog events --output json" prints them, or CSV whose first line is ` +
	`topic,event_id,timestamp,source,payload; for other tables, use --topic with --event-id-from, ` +
	`or with --rows if they have no ids`)

// eventInRow returns the event in a row that has all its fields.
func eventInRow(r row, d *dates) (e oncelog.Event, err error) {
	for i, field := range r.fields {
		switch r.columns[i] {
		case "topic":
			e.Topic, err = nameInField(field)
		case "event_id":
			e.EventID, err = nameInField(field)
		case "source":
			e.Source, err = nameInField(field)
		case "timestamp":
			e.Timestamp, err = d.parse(field)
		case "payload":
			if !utf8.ValidString(field) {
				err = errNotUTF8
			} else if e.Payload, err = wire.CompactPayload([]byte(field)); err != nil {
				err = fmt.Errorf("isn't a JSON object: %w", err)
			}
		}
		if err != nil {
			return e, fmt.Errorf("%s %.40q %w", r.columns[i], field, err)
		}
	}
	return e, e.Validate()
}

// shortened matches a long number in the form that spreadsheets show and save. It can make several
// ids the same.
var shortened = regexp.MustCompile(`^-?\d([.,]\d+)?[eE]\+\d+$`)

// nameInField checks a topic, an id or a source. It never changes the value, because two different
// values must stay different.
func nameInField(field string) (string, error) {
	switch {
	case shortened.MatchString(field):
		return "", errors.New("is a number that a spreadsheet has shortened; " +
			"give the column the format text before you save it")
	case strings.TrimSpace(field) != field:
		return "", errors.New("has white space at its start or end; remove it, or publish the event as JSON")
	case !utf8.ValidString(field):
		return "", errNotUTF8
	case strings.ContainsRune(field, utf8.RuneError):
		return "", errors.New("has a character that was lost when the file was saved")
	}
	return field, nil
}
