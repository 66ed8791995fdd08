package query

import (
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

const (
	// A sheet without fields takes its columns from sheetEvents events, or fewer if their payloads have
	// sheetBytes. It takes at most maxColumns, because some payloads use ids as names.
	sheetEvents = 1000
	sheetBytes  = 64 << 20
	maxColumns  = 1000
	// maxNamed is how many of the fields without a column a sheet remembers.
	maxNamed = 5
)

// Sheet writes events as CSV for a spreadsheet, with the payload's fields as columns. It isn't safe for
// concurrent use.
type Sheet struct {
	// LeftOut describes the values that had no column. A sheet with chosen fields doesn't look for them.
	LeftOut LeftOut

	w    io.Writer
	line csvLine
	// names has the heading of each column of the payload, and used records whether it has had a value.
	names []string
	used  []bool
	// columns has the index of each name. It's nil if the fields were chosen, and reader finds them.
	columns map[string]int
	reader  *eval.Reader
	// cells has the current event's value for each column.
	cells []eval.Value
	// Until the header is written, waiting has the events, whose payloads have waitingBytes.
	hasHeader    bool
	waiting      []oncelog.Record
	waitingBytes int
}

// LeftOut counts the events with a value that a [Sheet] has no column for.
type LeftOut struct {
	// FirstID and LastID are the positions of the first and the last of these events to be written.
	Events, FirstID, LastID uint64
	// Fields has the first few names, and More is set if there are others.
	Fields []string
	More   bool
}

// NewSheet returns a sheet with a column for each field. Without fields, it takes those of the first
// events. The error is an [*Error].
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

// Add adds a line for an event. It may keep the event's payload until Flush.
func (s *Sheet) Add(r *oncelog.Record) error {
	if s.hasHeader {
		return s.write(r)
	}
	s.waiting = append(s.waiting, *r)
	s.waitingBytes += len(r.Payload)
	if s.columns == nil || len(s.waiting) == sheetEvents || s.waitingBytes >= sheetBytes {
		return s.Flush()
	}
	return nil
}

// Flush writes the header and the events that were waiting for it, unless it has done so before.
func (s *Sheet) Flush() error {
	if s.hasHeader {
		return nil
	}
	for i := range s.waiting {
		s.load(&s.waiting[i])
	}
	waiting := s.waiting
	s.hasHeader = true
	s.waiting = nil
	for _, name := range slices.Concat(ownColumns, s.names) {
		s.addCell(name)
	}
	if err := s.line.writeTo(s.w); err != nil {
		return err
	}
	for i := range waiting {
		if err := s.write(&waiting[i]); err != nil {
			return err
		}
	}
	return nil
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

func (s *Sheet) write(r *oncelog.Record) error {
	s.load(r)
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
func (s *Sheet) load(r *oncelog.Record) {
	s.reader.Load(&Event{Payload: r.Payload})
	if s.columns == nil {
		for i := range s.cells {
			s.cells[i] = *s.reader.Value(i)
		}
		return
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
		case s.hasHeader && !v.Missing():
			s.LeftOut.add(r.ID, name)
		case !s.hasHeader && len(s.names) < maxColumns:
			s.addColumn(name)
			s.columns[name], s.cells[len(s.names)-1] = len(s.names)-1, v
		}
	}
}

func (l *LeftOut) add(id uint64, field string) {
	if l.Events == 0 {
		l.FirstID = id
	}
	if l.LastID != id {
		l.Events++
		l.LastID = id
	}
	switch {
	case slices.Contains(l.Fields, field):
	case len(l.Fields) < maxNamed:
		l.Fields = append(l.Fields, field)
	default:
		l.More = true
	}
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
