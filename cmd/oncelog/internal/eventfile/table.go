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
)

// table turns the rows of a table into payloads. Each column becomes a field, which contains a string
// unless the column is one of the Numbers or Booleans.
type table struct {
	*Payloads
	warnings *warnings
	// hasDecimalCommas is set once a cell has looked like 0,10.
	hasDecimalCommas bool
	// spaced has the columns whose spaces a warning has mentioned.
	spaced        map[string]bool
	isTimeChecked bool
	// currencies has the first currency sign in each of the Numbers.
	currencies map[string]string
	// chain and trends are set at the first row of a table without ids.
	chain  *rowChain
	trends *trends
}

func newTable(p *Payloads, w *warnings) *table {
	return &table{Payloads: p, warnings: w, spaced: make(map[string]bool), currencies: make(map[string]string)}
}

func (t *table) schema() *schema {
	fields := slices.Clone(t.IDs)
	if t.Time != nil {
		fields = append(fields, *t.Time)
	}
	s := &schema{name: strings.TrimSpace, event: t.eventInRow, respell: t.respell, trims: t.Trim}
	if t.Rows {
		fields = slices.Concat(fields, t.Numbers, t.Booleans) // any column helps to find the header
		s.name = func(heading string) string { return strings.TrimSpace(withPlainBreaks(heading)) }
		s.event = t.chainedEventInRow
		s.end = t.warnAboutOrder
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
func (t *table) eventInRow(r row) (oncelog.Event, error) {
	payload, err := t.payloadOf(r)
	if err != nil {
		return oncelog.Event{}, err
	}
	return t.event(payload)
}

// chainedEventInRow is eventInRow for a table without ids.
func (t *table) chainedEventInRow(r row) (oncelog.Event, error) {
	if t.chain == nil {
		t.chain = newRowChain(t.Payloads, r.columns)
		t.trends = newTrends(r.columns, t.Time)
	}
	if !t.AnyOrder {
		t.trends.add(r.fields)
	}
	// A row with the same id must also have the same payload, or it would be a conflict.
	for i, cell := range r.fields {
		r.fields[i] = withPlainBreaks(cell)
	}
	id, overlaps := t.chain.next(r)
	if overlaps {
		t.warnings.add("--any-order", "line %d repeats a row from before a repeated header, and such rows count twice; "+
			"if this file joins downloads that overlap, load each download on its own", r.line)
	}
	payload, err := t.payloadOf(r)
	if err != nil {
		return oncelog.Event{}, err
	}
	return t.identified(payload, func([]byte) (string, error) { return id, nil })
}

func (t *table) payloadOf(r row) (payload []byte, err error) {
	payload = []byte("{")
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
	t.warnAboutSpaces(r)
	t.warnAboutTimestamp(r)
	return append(payload, '}'), nil
}

// warnAboutOrder warns at the end of a table if its next version would be stored again.
func (t *table) warnAboutOrder() {
	if t.trends == nil {
		return
	}
	if column := t.trends.descending(); column != "" {
		t.warnings.say("the times in the column %s descend, so a download with newer rows at the top would store all rows again; "+
			"to count each row once, add --any-order. That flag doesn't recognize the rows that were loaded without it, "+
			"so start the next download after these rows, or load everything into a new topic", column)
	}
}

// warnAboutTimestamp warns once if the events get the current time, although the table seems to have timestamps.
func (t *table) warnAboutTimestamp(r row) {
	if t.isTimeChecked || t.Time != nil || !t.Timestamp.IsZero() {
		return
	}
	t.isTimeChecked = true
	for _, column := range r.columns {
		if strings.EqualFold(column, "timestamp") {
			t.warnings.say("the events get the current time; to use the column %s, add --timestamp-from %[1]s", column)
		}
	}
}

// warnAboutSpaces names each column whose texts have spaces around them, once. People type one after each separator.
func (t *table) warnAboutSpaces(r row) {
	var columns []string
	var example string
	for i, cell := range r.fields {
		column, trimmed := r.columns[i], strings.Trim(cell, " \t\u00a0")
		if trimmed == cell || trimmed == "" || t.spaced[column] {
			continue
		}
		// Parsing ignores the spaces, and the warning about a number has a better remedy.
		isParsed := includes(t.Numbers, column) || includes(t.Booleans, column) || t.Time != nil && t.Time.isColumn(column)
		if isParsed || t.warnings.has(column) {
			continue
		}
		t.spaced[column] = true
		columns = append(columns, column)
		example = cmp.Or(example, cell)
	}
	if columns == nil {
		return
	}
	t.warnings.say("line %d: the cells of %s keep the spaces around them, so %.40q differs from %.40q in totals "+
		"and conditions; to remove the spaces, add --trim", r.line, strings.Join(columns, ", "), example, strings.TrimSpace(example))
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
	// Spreadsheets separate fields with semicolons in the countries where numbers contain commas.
	pointMayGroup := r.separator == ";" || t.hasDecimalCommas
	switch {
	case includes(t.Numbers, column):
		number, err := t.numberIn(column, cell, pointMayGroup)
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
