package eventfile

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/flagtype"
)

// table turns the rows of a table into payloads. Each column becomes a field, which contains a string
// unless the column is one of the Numbers or Booleans.
type table struct {
	*Payloads
	warnings *warnings
	// hasDecimalCommas is set once a cell has looked like 0,10.
	hasDecimalCommas bool
}

func newTable(p *Payloads, w *warnings) *table { return &table{Payloads: p, warnings: w} }

func (t *table) schema() *schema {
	fields := slices.Clone(t.IDs)
	if t.Time != nil {
		fields = append(fields, *t.Time)
	}
	s := &schema{name: strings.TrimSpace, event: t.eventInRow, respell: t.respell}
	for _, f := range fields {
		s.required = append(s.required, f.path[0])
	}
	s.check = func(columns []string) error {
		for _, f := range slices.Concat(fields, t.Numbers, t.Booleans) {
			if !slices.ContainsFunc(columns, f.isColumn) {
				return f.missingFrom(columns)
			}
		}
		return nil
	}
	return s
}

// respell changes the flags' names rather than the columns', so that a row has the same payload however
// a flag is spelled. Otherwise, publishing the file again could cause conflicts.
func (t *table) respell(columns []string, w *warnings) *schema {
	respell := func(fields ...Field) (spelled []Field) {
		for _, f := range fields {
			fitting := slices.DeleteFunc(slices.Clone(columns), func(c string) bool { return !strings.EqualFold(c, f.path[0]) })
			if len(f.path) == 1 && len(fitting) == 1 && !f.isColumn(fitting[0]) {
				w.say("there is no column %q, so %q is used; the payloads keep that spelling", f.path[0], fitting[0])
				f = Field{fitting[0], fitting}
			}
			spelled = append(spelled, f)
		}
		return spelled
	}
	p := *t.Payloads
	p.IDs = respell(p.IDs...)
	p.Numbers = respell(p.Numbers...)
	p.Booleans = respell(p.Booleans...)
	if p.Time != nil {
		p.Time = &respell(*p.Time)[0]
	}
	return newTable(&p, t.warnings).schema()
}

func includes(fields []Field, column string) bool {
	return slices.ContainsFunc(fields, func(f Field) bool { return f.isColumn(column) })
}

// eventInRow returns the event for a row.
func (t *table) eventInRow(r row) (e oncelog.Event, err error) {
	payload := []byte("{")
	for i, cell := range r.fields {
		column := r.columns[i]
		isTyped := includes(t.Numbers, column) || includes(t.Booleans, column)
		// An empty cell is neither 0 nor false. Without its field, it passes a schema unless it's required.
		if column == "" || isTyped && strings.TrimSpace(cell) == "" {
			continue
		}
		if len(payload) > 1 {
			payload = append(payload, ',')
		}
		payload, _ = jsontext.AppendQuote(payload, column) // The header is valid UTF-8.
		if payload, err = t.appendCell(append(payload, ':'), r, column, cell); err != nil {
			return e, fmt.Errorf("%s %.40q %w", column, cell, err)
		}
	}
	return t.event(append(payload, '}'))
}

// appendCell appends the JSON value of a cell.
func (t *table) appendCell(dst []byte, r row, column, cell string) ([]byte, error) {
	if !utf8.ValidString(cell) {
		return nil, errNotUTF8
	}
	isID := includes(t.IDs, column)
	if isID {
		if _, err := nameInField(cell); err != nil {
			return nil, err
		}
	}
	// Spreadsheets separate fields with semicolons in the countries where numbers contain commas.
	pointMayGroup := r.separator == ";" || t.hasDecimalCommas
	switch {
	case includes(t.Numbers, column):
		number, err := t.Decimal.parse(cell, pointMayGroup)
		if err == nil && isID && number != cell {
			// Otherwise, a run with the flag would store the rows of a run without it again.
			err = errors.New("would become another event_id as a number; leave this column out of --numbers")
		}
		return append(dst, number...), err
	case includes(t.Booleans, column):
		value, ok := booleans[strings.ToLower(strings.TrimSpace(cell))]
		if !ok {
			return nil, errors.New("must be true or false, yes or no, or 1 or 0")
		}
		return append(dst, value...), nil
	case !isID && mayBeNumber(cell) && !t.warnings.has(column):
		t.warnAboutNumber(r.line, column, cell, pointMayGroup)
	}
	// People type a space after each separator. No column has "" as its name, so this subject is free.
	if strings.HasPrefix(cell, " ") && strings.TrimSpace(cell) != "" && !t.warnings.has(column) {
		t.warnings.add("", "line %d: %s %.40q keeps its leading space, so it differs from %.40q in totals and "+
			"conditions; remove any spaces after the separators", r.line, column, cell, strings.TrimSpace(cell))
	}
	return jsontext.AppendQuote(dst, cell)
}

// booleans has the words that spreadsheets and databases write, in lowercase.
var booleans = map[string]string{
	"true": "true", "t": "true", "yes": "true", "1": "true",
	"false": "false", "f": "false", "no": "false", "0": "false",
}

// warnAboutNumber warns if a person would read a cell as a number, but totals would skip or misread it.
func (t *table) warnAboutNumber(line int, column, cell string, pointMayGroup bool) {
	problem, mark := misreading(cell, pointMayGroup)
	if problem == "" {
		return
	}
	t.hasDecimalCommas = t.hasDecimalCommas || mark == DecimalComma
	remedy := "format the column as a plain number"
	if mark != 0 {
		remedy = fmt.Sprintf("publish it with --numbers %s --decimal %s", flagValue(column), mark)
	}
	t.warnings.add(column, "line %d: %s %.40q %s; to sum this column, %s", line, column, cell, problem, remedy)
}

// flagValue returns a list of columns as a person must type it in a shell.
func flagValue(columns ...string) string {
	list := flagtype.Join(columns...)
	if strings.ContainsAny(list, " \"'()[]{}$&|;<>*?#!\\`") {
		return "'" + strings.ReplaceAll(list, "'", `'\''`) + "'"
	}
	return list
}

// TypeAdvice explains what to do if a schema rejects cells of a row because they are strings, or returns
// "". A node has found the faults in the row's event, such as "/payload/tokens must be an integer".
func TypeAdvice(e *oncelog.Event, faults []oncelog.FieldError) string {
	var numbers, booleans, remedies []string
	for _, f := range faults {
		path := slices.Collect(jsontext.Pointer(f.Pointer).Tokens())
		wanted, ok := strings.CutPrefix(strings.Replace(f.Detail, "one of ", "", 1), "must be ")
		if !ok || len(path) != 2 || memberOf(jsontext.Value(e.Payload), path[1]).Kind() != jsontext.KindString {
			continue
		}
		allows := func(types ...string) bool {
			return slices.ContainsFunc(strings.Split(wanted, " or "), func(s string) bool {
				return slices.Contains(types, s)
			})
		}
		switch {
		case allows("an integer", "a number") || mayBeNumber(wanted): // An enum or a const lists its numbers.
			numbers = append(numbers, path[1])
		case allows("a boolean", "true", "false"):
			booleans = append(booleans, path[1])
		case allows("an object", "an array"):
			return "a table's cells are strings, so publish such payloads as JSON"
		}
	}
	if numbers != nil {
		remedies = append(remedies, "--numbers", flagValue(numbers...))
	}
	if booleans != nil {
		remedies = append(remedies, "--booleans", flagValue(booleans...))
	}
	if remedies == nil {
		return ""
	}
	return "a table's cells are strings, unless you add " + strings.Join(remedies, " ")
}
