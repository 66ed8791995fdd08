package query

import (
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
)

// ownColumns come before those of the payload.
var ownColumns = []string{"id", "topic", "event_id", "timestamp", "source"}

// maxColumns limits the columns that a sheet finds itself, because some payloads use ids as names.
const maxColumns = 1000

// Sheet writes events as CSV for a spreadsheet, with the payload's fields as columns. It isn't safe for
// concurrent use.
type Sheet struct {
	w    io.Writer
	line csvLine
	// names has the heading of each column of the payload, and used records whether it has had a value.
	names []string
	used  []bool
	// columns has the index of each name. It's nil if the fields were chosen, and reader finds them.
	columns map[string]int
	reader  *eval.Reader
	// cells has the current event's value for each column.
	cells     []eval.Value
	hasHeader bool
}

// NewSheet returns a sheet with a column for each field. Without fields, you must pass all events to
// [Sheet.AddColumns] before you add the first one. The error is an [*Error].
func NewSheet(w io.Writer, fields []string) (*Sheet, error) {
	s := &Sheet{w: w}
	if len(fields) == 0 {
		s.columns = make(map[string]int)
	}
	var chosen []eval.Field
	for _, name := range fields {
		if name == "id" { // the column has the position, but in a query, this is a field of the payload
			name = "payload.id"
		}
		if slices.Contains(ownColumns, name) {
			continue
		}
		f, err := eval.ParseField(name)
		if err != nil {
			return nil, &Error{Parameter: "field", Value: name, Detail: err.Error()}
		}
		if !slices.Contains(chosen, f) { // or else it's another spelling of an earlier field
			chosen = append(chosen, f)
			s.addColumn(name)
		}
	}
	s.reader = eval.NewReader(chosen...)
	return s, nil
}

func (s *Sheet) addColumn(name string) {
	s.names = append(s.names, name)
	s.used = append(s.used, false)
	s.cells = append(s.cells, eval.Value{})
}

// AddColumns adds the missing columns for an event's fields. The error is an [*Error] if there are too many.
func (s *Sheet) AddColumns(r *oncelog.Record) error { return s.load(r) }

// WriteHeader writes the header, unless it's already written.
func (s *Sheet) WriteHeader() error {
	if s.hasHeader {
		return nil
	}
	s.hasHeader = true
	for _, name := range slices.Concat(ownColumns, s.names) {
		s.addCell(name)
	}
	return s.line.writeTo(s.w)
}

// Unused returns the chosen fields that no event had a value for.
func (s *Sheet) Unused() (fields []string) {
	for i, name := range s.names {
		if s.columns == nil && !s.used[i] {
			fields = append(fields, name)
		}
	}
	return fields
}

// Add writes an event's line, and before the first one the header. Unless the fields were chosen, it fails if
// a field has no column.
func (s *Sheet) Add(r *oncelog.Record) error {
	if err := s.WriteHeader(); err != nil {
		return err
	}
	if err := s.load(r); err != nil {
		return err
	}
	s.line.add(strconv.FormatUint(r.ID, 10))
	s.addCell(r.Topic)
	s.addCell(r.EventID)
	s.line.add(r.Timestamp.UTC().Format(time.RFC3339Nano))
	s.addCell(r.Source)
	for i := range s.cells {
		if v := &s.cells[i]; v.Missing() {
			s.line.addText(oncelog.Value{Null: true})
		} else {
			s.used[i] = true
			s.addCell(string(s.reader.Text(v)))
		}
	}
	return s.line.writeTo(s.w)
}

func (s *Sheet) addCell(text string) { s.line.addText(oncelog.Value{Text: text}) }

// load sets the cells to the values of an event. Until the header is written, it adds missing columns.
func (s *Sheet) load(r *oncelog.Record) error {
	s.reader.Load(&Event{Payload: r.Payload})
	if s.columns == nil {
		for i := range s.cells {
			s.cells[i] = *s.reader.Value(i)
		}
		return nil
	}
	clear(s.cells)
	for path, v := range s.reader.Leaves(r.Payload) {
		name := dottedName(path)
		if i, ok := s.columns[name]; ok && s.cells[i].Kind != eval.Unseen { // as in {"a.b":1,"a":{"b":2}}
			name = pointerName(path)
		}
		i, ok := s.columns[name]
		switch {
		case ok:
			s.cells[i] = v
		case s.hasHeader:
			const format = "the CSV has no column for %.60q of event %d, because the selected events have changed; repeat the command"
			return fmt.Errorf(format, name, r.ID)
		case len(s.names) == maxColumns:
			detail := fmt.Sprintf("choose the columns, because event %d brings the number of different fields above 1,000", r.ID)
			return &Error{Parameter: "field", Detail: detail}
		default:
			s.columns[name] = len(s.names)
			s.addColumn(name)
			s.cells[len(s.names)-1] = v
		}
	}
	return nil
}

// dottedName returns the usual way to write the field at a path into the payload. It's never the name of
// one of the event's own columns.
func dottedName(path []string) string {
	name := strings.Join(path, ".")
	switch f, _ := eval.ParseField(name); {
	case name == "":
		return pointerName(path)
	case name == "id" || f != eval.Field{Origin: eval.AtDottedPath, Path: name}:
		return "payload." + name
	}
	return name
}

var pointerEscaper = strings.NewReplacer("~", "~0", "/", "~1")

func pointerName(path []string) string {
	var name strings.Builder
	name.WriteString("/payload")
	for _, step := range path {
		name.WriteString("/" + pointerEscaper.Replace(step))
	}
	return name.String()
}
