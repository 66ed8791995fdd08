package wire

import (
	"fmt"
	"io"
	"iter"
	"slices"
	"strconv"
	"time"
	"unicode/utf16"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"

	"github.com/oncelog/oncelog"
)

// totalsDocument is [oncelog.Totals] in JSON. WriteTotals writes the same fields by hand, so that
// the rows needn't be in memory.
type totalsDocument struct {
	Log         string            `json:"log"`
	Through     uint64            `json:"through"`
	Count       uint64            `json:"count"`
	Rows        []oncelog.Row     `json:"rows"`
	Skipped     []oncelog.Skipped `json:"skipped"`
	OtherGroups uint64            `json:"other_groups"`
	Removed     uint64            `json:"removed"`
	Erased      uint64            `json:"erased"`
	Permalink   string            `json:"permalink"`
	Warnings    []oncelog.Warning `json:"warnings"`

	MissingColumns []string `json:"missing_columns"`
}

// WriteTotals writes the response to an aggregation. It takes the rows from rows instead of t.Rows,
// and calls w.Write once for each.
func WriteTotals(w io.Writer, a *oncelog.Aggregation, t *oncelog.Totals, rows iter.Seq[oncelog.Row]) error {
	buf := appendString([]byte(`{"log":`), t.Log)
	buf = fmt.Appendf(buf, `,"through":%d,"count":%d,"rows":[`, t.Through, t.Count)
	form, separator := newRowForm(a), ""
	for row := range rows {
		buf = form.append(append(buf, separator...), &row)
		if _, err := w.Write(buf); err != nil {
			return err
		}
		buf, separator = buf[:0], ","
	}
	buf = appendText(append(buf, `],"skipped":`...), t.Skipped)
	buf = fmt.Appendf(buf, `,"other_groups":%d,"removed":%d,"erased":%d`, t.OtherGroups, t.Removed, t.Erased)
	if t.Permalink != "" { // a meter has none
		buf = appendString(append(buf, `,"permalink":`...), t.Permalink)
	}
	if len(t.MissingColumns) > 0 {
		buf = appendText(append(buf, `,"missing_columns":`...), t.MissingColumns)
	}
	_, err := w.Write(append(appendText(append(buf, `,"warnings":`...), t.Warnings), '}'))
	return err
}

// SkippedHeader returns the field "skipped" of a response as JSON in ASCII, for a header.
func SkippedHeader(skipped []oncelog.Skipped) string { return asciiJSON(skipped) }

// asciiJSON returns a value as JSON with escapes for all other characters than ASCII.
func asciiJSON(value any) string {
	var text []byte
	for _, unit := range utf16.Encode([]rune(string(appendText(nil, value)))) {
		if unit <= '~' {
			text = append(text, byte(unit))
		} else {
			text = fmt.Appendf(text, `\u%04x`, unit)
		}
	}
	return string(text)
}

// rowForm describes the rows of one aggregation in JSON. A row has one object for its group and one
// for each kind of function, each of them keyed by field.
type rowForm struct {
	window    bool
	by        rowObject
	functions []rowObject
}

// rowObject is an object in a row, such as "sum":{"tokens":"5"}.
type rowObject struct {
	name string
	// fields are the object's keys, and indexes the places of their values in Row.By or Row.Values.
	fields  []string
	indexes []int
}

// rowKinds has the kinds of functions that a row can have, in their order.
var rowKinds = append(oncelog.FunctionKinds(), oncelog.Held)

func newRowForm(a *oncelog.Aggregation) rowForm {
	form := rowForm{window: a.Window != "", by: rowObject{name: "by"}}
	for i, field := range a.By {
		form.by.add(field, i)
	}
	for _, kind := range rowKinds {
		object := rowObject{name: string(kind)}
		for i, f := range a.Functions {
			if f.Kind == kind {
				object.add(f.Field, i)
			}
		}
		form.functions = append(form.functions, object)
	}
	return form
}

// add adds a field, unless the request has repeated it. An object can't have a key twice.
func (o *rowObject) add(field string, index int) {
	if !slices.Contains(o.fields, field) {
		o.fields = append(o.fields, field)
		o.indexes = append(o.indexes, index)
	}
}

func (f *rowForm) append(dst []byte, row *oncelog.Row) []byte {
	dst = append(dst, '{')
	if f.window {
		dst = append(appendString(append(dst, `"window":`...), row.WindowText()), ',')
	}
	dst = f.by.append(dst, row.By)
	dst = append(strconv.AppendUint(append(dst, `"count":`...), row.Count, 10), ',')
	for i := range f.functions {
		dst = f.functions[i].append(dst, row.Values)
	}
	if b := row.Balance; b != nil {
		dst = appendString(append(dst, `"balance":`...), b.Amount)
		dst = appendString(append(dst, `,"credit":`...), b.Credit)
		if b.Allowances != nil {
			dst = appendText(append(dst, `,"allowances":`...), b.Allowances)
		}
		return append(dst, '}')
	}
	return append(dst[:len(dst)-1], '}')
}

// append appends the object's name, the object and a comma, or nothing if it has no fields.
func (o *rowObject) append(dst []byte, values []oncelog.Value) []byte {
	if len(o.fields) == 0 {
		return dst
	}
	dst = append(appendString(dst, o.name), ":{"...)
	for i, field := range o.fields {
		dst = append(appendString(dst, field), ':')
		switch v := values[o.indexes[i]]; {
		case v.Null:
			dst = append(dst, "null"...)
		case o.name == string(oncelog.Distinct):
			dst = append(dst, v.Text...)
		default:
			dst = appendString(dst, v.Text)
		}
		dst = append(dst, ',')
	}
	return append(dst[:len(dst)-1], "},"...)
}

// ReadTotals decodes the text written by WriteTotals for the same aggregation.
func ReadTotals(r io.Reader, a *oncelog.Aggregation) (oncelog.Totals, error) {
	d := rowDecoder{Aggregation: a, values: make(map[rowKey]oncelog.Value)}
	// Without the zone's rules, windows keep the offset that they were written with.
	d.zone, _ = time.LoadLocation(a.Zone)
	return d.readTotals(r)
}

// ReadMeterTotals is ReadTotals for the rows of a meter. It takes the fields from the first row, so the
// caller needn't know the meter's definition.
func ReadMeterTotals(r io.Reader) (oncelog.Totals, error) {
	d := rowDecoder{Aggregation: new(oncelog.Aggregation), learns: true, values: make(map[rowKey]oncelog.Value)}
	return d.readTotals(r)
}

func (d *rowDecoder) readTotals(r io.Reader) (oncelog.Totals, error) {
	var doc totalsDocument
	others, _ := json.GetOption(forms, json.WithUnmarshalers)
	all := json.JoinUnmarshalers(json.UnmarshalFromFunc(d.decode), others)
	err := json.UnmarshalRead(r, &doc, json.WithUnmarshalers(all))
	if len(doc.Skipped) == 0 {
		doc.Skipped = nil
	}
	if len(doc.Rows) == 0 {
		doc.Rows = nil
	}
	if len(doc.Warnings) == 0 {
		doc.Warnings = nil
	}
	return oncelog.Totals(doc), err
}

// rowDecoder decodes the rows of one aggregation.
type rowDecoder struct {
	*oncelog.Aggregation
	zone *time.Location
	// learns means that the fields of the current row are added to the aggregation.
	learns bool
	// values has the values in the objects of the current row.
	values map[rowKey]oncelog.Value
}

// rowKey names a value in an object of a row.
type rowKey struct{ object, field string }

func (d *rowDecoder) decode(in *jsontext.Decoder, row *oncelog.Row) error {
	clear(d.values)
	err := readObject(in, func(name string) error {
		switch {
		case name == "count":
			return json.UnmarshalDecode(in, &row.Count)
		case name == "window":
			return json.UnmarshalDecode(in, &row.Window)
		case name == "balance":
			return json.UnmarshalDecode(in, &balanceOf(row).Amount)
		case name == "credit":
			return json.UnmarshalDecode(in, &balanceOf(row).Credit)
		case name == "allowances":
			return json.UnmarshalDecode(in, &balanceOf(row).Allowances)
		case name == "by" || slices.Contains(rowKinds, oncelog.FunctionKind(name)):
			return d.readValues(in, name)
		}
		return in.SkipValue()
	})
	if err != nil {
		return err
	}
	d.learns = false
	if d.Window != "" && d.zone != nil {
		row.Window = row.Window.In(d.zone)
	}
	valueOf := func(object, field string) oncelog.Value {
		v, ok := d.values[rowKey{object, field}]
		if !ok {
			err = fmt.Errorf("%w: a row has no %s for %q", ErrAnswer, object, field)
		}
		return v
	}
	row.By = slices.Grow(row.By, len(d.By))
	row.Values = slices.Grow(row.Values, len(d.Functions))
	for _, field := range d.By {
		row.By = append(row.By, valueOf("by", field))
	}
	for _, f := range d.Functions {
		row.Values = append(row.Values, valueOf(string(f.Kind), f.Field))
	}
	return err
}

func balanceOf(row *oncelog.Row) *oncelog.Balance {
	if row.Balance == nil {
		row.Balance = new(oncelog.Balance)
	}
	return row.Balance
}

// readValues adds the values of an object to d.values.
func (d *rowDecoder) readValues(in *jsontext.Decoder, object string) error {
	return readObject(in, func(field string) error {
		value, err := readValue(in)
		if err != nil {
			return err
		}
		if d.learns && object == "by" {
			d.By = append(d.By, field)
		} else if d.learns {
			d.Functions = append(d.Functions, oncelog.FunctionKind(object).Of(field))
		}
		d.values[rowKey{object, field}] = value
		return nil
	})
}

func readValue(in *jsontext.Decoder) (oncelog.Value, error) {
	token, err := in.ReadToken()
	if err != nil {
		return oncelog.Value{}, err
	}
	if token.Kind() == jsontext.KindNull {
		return oncelog.Value{Null: true}, nil
	}
	return oncelog.Value{Text: token.String()}, nil
}

// readObject reads an object, and calls readMember with the name of each member.
func readObject(in *jsontext.Decoder, readMember func(name string) error) error {
	token, err := in.ReadToken()
	if err == nil && token.Kind() != jsontext.KindBeginObject {
		return fmt.Errorf("%w: %v should be an object", ErrAnswer, token)
	}
	for err == nil {
		if token, err = in.ReadToken(); err != nil || token.Kind() == jsontext.KindEndObject {
			break
		}
		err = readMember(token.String())
	}
	return err
}
