package eventfile

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/flagtype"
	"github.com/oncelog/oncelog/internal/shellwords"
)

// table turns the rows of a table into payloads. Each column becomes a field, which contains a string
// unless the column is one of the Numbers or Booleans.
type table struct {
	*Payloads
	findings *findings
	columns  []column
	// withCommas has the columns whose first misread cell has looked like 0,10.
	withCommas []*column
	// currencies has the first currency sign in each of the Numbers.
	currencies map[string]string
	// chain and trends are set at the first row of a table without ids.
	chain  *rowChain
	trends *trends
	// scratch has the last payload, of which the event has a copy.
	scratch []byte
}

func newTable(p *Payloads, found *findings) *table {
	return &table{Payloads: p, findings: found, currencies: make(map[string]string)}
}

func (t *table) schema() *schema {
	fields := slices.Concat(t.IDs, t.Time)
	s := &schema{name: strings.TrimSpace, event: t.eventInRow, respell: t.respell, trims: t.Trim}
	if t.Rows {
		fields = slices.Concat(fields, t.Numbers, t.Booleans) // any column helps to find the header
		s.name = func(heading string) string { return strings.TrimSpace(withPlainBreaks(heading)) }
		s.event = t.chainedEventInRow
	}
	if len(fields) == 0 {
		s.check = checkUnaidedHeader
		return s
	}
	for _, f := range fields {
		s.required = append(s.required, f.path[0])
	}
	s.check = func(columns []string) error {
		for _, f := range slices.Concat(fields, t.Numbers, t.Booleans) {
			if !slices.ContainsFunc(columns, f.isColumn) {
				return t.missing(f, columns)
			}
		}
		return nil
	}
	return s
}

// missing returns the error for a header that lacks a column.
func (t *table) missing(f Field, columns []string) error {
	err := f.missingFrom(columns)
	// Someone who has misspelled the column of ids must not be led away from it.
	if includes(t.IDs, f.path[0]) && !strings.HasSuffix(err.Error(), "?") {
		return fmt.Errorf("%w; for a table without ids, use --rows instead of --event-id-from", err)
	}
	return err
}

// respell changes the flags' names rather than the columns', so that a row has the same payload however
// a flag is spelled. Otherwise, publishing the file again could cause conflicts.
func (t *table) respell(columns []string, found *findings) *schema {
	respell := func(fields ...Field) (spelled []Field) {
		for _, f := range fields {
			fitting := slices.DeleteFunc(slices.Clone(columns), func(c string) bool { return !strings.EqualFold(c, f.path[0]) })
			if len(f.path) == 1 && len(fitting) == 1 && !f.isColumn(fitting[0]) {
				found.say("there is no column %q, so %q is used; the payloads keep that spelling", f.path[0], fitting[0])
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
	p.Time = respell(p.Time...)
	return newTable(&p, t.findings).schema()
}

func includes(fields []Field, column string) bool {
	return slices.ContainsFunc(fields, func(f Field) bool { return f.isColumn(column) })
}

// eventInRow returns the event for a row.
func (t *table) eventInRow(r row) (oncelog.Event, error) { return t.identifiedRow(r, t.id) }

// identifiedRow returns the event for a row, with the event_id that a function finds.
func (t *table) identifiedRow(r row, id func(payload []byte) (string, error)) (oncelog.Event, error) {
	payload, err := t.payloadOf(r)
	if err != nil {
		return oncelog.Event{}, err
	}
	e, err := t.identified(payload, id)
	if err == nil {
		t.noteCells(r)
	}
	return e, err
}

// chainedEventInRow is eventInRow for a table without ids.
func (t *table) chainedEventInRow(r row) (oncelog.Event, error) {
	if t.chain == nil {
		t.chain = newRowChain(t.Payloads, r.columns)
	}
	// A row with the same id must also have the same payload, or it would be a conflict.
	for i, cell := range r.fields {
		r.fields[i] = withPlainBreaks(cell)
	}
	id, overlaps := t.chain.next(r)
	e, err := t.identifiedRow(r, func([]byte) (string, error) { return id, nil })
	if err != nil {
		return e, err
	}
	if overlaps {
		t.findings.doubt("overlap", "the row repeats one from before a repeated header, and would count twice; "+
			"if this file joins downloads that overlap, load each download on its own")
	}
	if !t.AnyOrder && !t.dates.options.isChecked {
		t.followOrder(r)
	}
	return e, nil
}

// followOrder judges the order of all rows when reading stops. A pipe can't wait for that, so its first rows are judged too.
func (t *table) followOrder(r row) {
	if t.trends == nil {
		t.trends = newTrends(r.columns, t.timeFields(), t.dates.options.DateOrder)
	}
	t.trends.add(r.fields)
	if t.trends.rows == trendRows && t.dates.options.file == nil {
		t.doubtOrder()
	}
}

// doubtOrder adds a doubt if the table's next version would be stored again.
func (t *table) doubtOrder() {
	if t.trends == nil {
		return
	}
	switch column, isClear := t.trends.descending(); {
	case isClear:
		t.findings.doubtAllRows("the times in the column %s descend, so a download with newer rows at the top "+
			"would store all rows again; add --any-order. That flag doesn't recognize rows that were loaded without it, "+
			"so leave those out, or use a new topic", column)
	case column != "":
		t.findings.warn("order", "the column %s may have times that descend; if the next download has newer rows at the top, "+
			"it would store all rows again, so load such tables with --any-order, into a new topic", column)
	}
}

// payloadOf returns a payload that is valid until the next call.
func (t *table) payloadOf(r row) (payload []byte, err error) {
	payload = append(t.scratch[:0], '{')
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
			return nil, fmt.Errorf("%s %.40q %w", column, cell, err)
		}
	}
	t.scratch = append(payload, '}')
	return t.scratch, nil
}

// pointMayGroup reports whether a table may come from a country that writes 1200 as 1.200. Spreadsheets separate fields
// with semicolons in the countries where numbers contain commas.
func (t *table) pointMayGroup(r row) bool {
	return r.separator == ";" || slices.ContainsFunc(t.withCommas, (*column).isNumeric)
}

// appendCell appends the JSON value of a cell.
func (t *table) appendCell(dst []byte, r row, column, cell string) ([]byte, error) {
	if !utf8.ValidString(cell) {
		return nil, errNotUTF8
	}
	isID := includes(t.IDs, column)
	if isID {
		if strings.TrimSpace(cell) != cell {
			return nil, errors.New("has white space at its start or end; add --trim, or publish the event as JSON")
		}
		if _, err := nameInField(cell); err != nil {
			return nil, err
		}
	}
	switch {
	case includes(t.Numbers, column):
		number, err := t.numberIn(column, cell, t.pointMayGroup(r))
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
	}
	return jsontext.AppendQuote(dst, cell)
}

// numberIn returns the JSON number in a cell of the Numbers.
func (t *table) numberIn(column, cell string, pointMayGroup bool) (string, error) {
	amount, currency := cutCurrency(cell)
	number, err := t.Decimal.parse(amount, pointMayGroup)
	if err != nil || currency == "" {
		return number, err
	}
	t.currencies[column] = cmp.Or(t.currencies[column], currency)
	if first := t.currencies[column]; first != currency {
		return "", fmt.Errorf("can't be summed with the column's amounts in %s; give each currency its own column or table", first)
	}
	return number, nil
}

// booleans has the words that spreadsheets and databases write, in lowercase.
var booleans = map[string]string{
	"true": "true", "t": "true", "yes": "true", "1": "true",
	"false": "false", "f": "false", "no": "false", "0": "false",
}

// flagValue returns a list of columns as a person must type it in a shell.
func flagValue(columns ...string) string { return shellwords.Quote(flagtype.Join(columns...)) }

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
