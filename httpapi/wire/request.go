package wire

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"reflect"
	"strconv"
	"time"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"

	"github.com/oncelog/oncelog"
)

// SpacedLines is the media type for one JSON value per line if the client ignores white space, even
// after the last line. A node then sends spaces while it searches, so that the client doesn't
// consider it silent.
const SpacedLines = "application/x-ndjson; spaces=yes"

// strict is embedded in requests whose unknown fields are errors.
type strict struct {
	Unknown map[string]unwanted `json:",embed"`
}

// unwanted is the value of an unknown field.
type unwanted struct{}

// UnmarshalJSON implements [json.Unmarshaler].
func (*unwanted) UnmarshalJSON([]byte) error { return errors.New("is not a field of this request") }

// maxElements limits each array in a request, so that a small compressed body can't fill the
// memory. Some arrays have a lower limit, which Validate checks.
func (d *Decoder) maxElements() int64 {
	if d.errors.what == whatErasure {
		return oncelog.MaxErasureIDs
	}
	return oncelog.MaxClaimEvents
}

// numberLimits has the smallest and the largest value of numbers in requests. All other numbers
// must be at least 1.
var numberLimits = map[string][2]uint64{
	"after":             {0, math.MaxUint64 - 1},
	"delay_seconds":     {0, uint64(oncelog.MaxDelay / time.Second)},
	"keep_keys_seconds": {uint64(oncelog.MinKeepKeys / time.Second), uint64(math.MaxInt64 / time.Second)},
	"lanes":             {1, oncelog.MaxLanes},
	"lease_seconds":     {1, uint64(oncelog.MaxLease / time.Second)},
	"limit":             {1, oncelog.MaxClaimEvents},
	"max_age_seconds":   {1, uint64(math.MaxInt64 / time.Second)},
	"max_attempts":      {0, oncelog.MaxAttempts},
	"rate":              {0, math.MaxInt},
	"retry_seconds":     {0, uint64(oncelog.MaxRetryPause / time.Second)},
	"through":           {0, math.MaxUint64},
	"wait":              {0, uint64(oncelog.MaxClaimWait / time.Second)},
}

// emptyFaults has the errors of fields that can be left out, but not be empty.
var emptyFaults = map[string]error{
	"key":    errors.New("must not be empty"),
	"log":    errors.New("must not be empty"),
	"member": errors.New("must not be empty"),
	"node":   errors.New("must not be empty"),
	"source": errors.New("must not be empty"),
	"sum":    errors.New("must not be empty; leave it out to only count"),
	"window": errors.New("must not be empty; leave it out for one total for all time"),
	"zone":   errors.New("must not be empty; leave it out for UTC"),
	"to":     errors.New("must not be empty"),
	"topic":  errors.New("must not be empty; leave it out for all topics that have no rule of their own"),
}

// request decodes the body of a request into doc, a pointer to a struct, and then calls check. what
// is the name of the request in errors.
func (d *Decoder) request(what string, text []byte, doc any, check func() error) error {
	if d.requests == nil {
		d.requests = json.WithUnmarshalers(json.UnmarshalFromFunc(d.requestValue))
	}
	d.errors = errorList{what: what}
	err := json.Unmarshal(text, doc, d.requests)
	if err != nil && !errors.Is(err, errStop) {
		// The scanner explains what isn't I-JSON in the same way as for events.
		explained := d.read(text, func() error {
			d.errors.what = what
			return d.scan.value()
		})
		return cmp.Or(explained, err)
	}
	if invalid := (*oncelog.ValidationError)(nil); len(d.errors.fields) == 0 && errors.As(check(), &invalid) {
		for _, f := range invalid.Fields {
			d.errors.addAt(f.Pointer, f.Detail)
		}
	}
	return d.errors.err()
}

// requestValue decodes the next value of a request into v. It leaves objects and arrays to package
// json, which calls it again for each value in them. Package json would only return the first
// error, so requestValue records the errors and continues.
func (d *Decoder) requestValue(dec *jsontext.Decoder, v any) error {
	parent, index := dec.StackIndex(dec.StackDepth())
	inArray := parent == jsontext.KindBeginArray
	t, next := reflect.TypeOf(v).Elem(), dec.PeekKind()
	own, isOwn := v.(json.Unmarshaler)
	switch {
	case inArray && index == d.maxElements():
		d.errors.addAt(string(dec.StackPointer().Parent()), fmt.Sprintf("must have at most %d elements", index))
		return errStop
	case isOwn:
	case t.Kind() == reflect.Pointer && next != jsontext.KindNull,
		t.Kind() == reflect.Struct && next == jsontext.KindBeginObject,
		t.Kind() == reflect.Slice && next == jsontext.KindBeginArray:
		return errors.ErrUnsupported
	}
	value, err := dec.ReadValue()
	if err != nil {
		return err
	}
	name := ""
	if !inArray {
		name = dec.StackPointer().LastToken()
	}
	if isOwn {
		err = own.UnmarshalJSON(value)
	} else {
		err = decodeField(name, value, t, v)
	}
	if err != nil {
		at := dec.StackPointer()
		if inArray && t.Kind() == reflect.String {
			at = at.Parent()
			err = errors.New("must have strings only")
		}
		d.errors.addAt(clip([]byte(at)), err.Error()) // the name of an unknown field can have any length
	}
	if d.errors.full {
		return errStop
	}
	return nil
}

// decodeField checks a field's value, and decodes it into v, which points to a value of type t.
func decodeField(name string, value jsontext.Value, t reflect.Type, v any) (err error) {
	if err := checkValue(name, value, t); err != nil {
		return err
	}
	if id, isID := v.(*uint64); isID {
		*id, err = strconv.ParseUint(string(value), 10, 64) // faster, because an ack can have 1,000 ids
		return err
	}
	return json.Unmarshal(value, v, forms)
}

// checkValue returns an error if a field can't have a value. name is "" for an element of an array.
// t is the type that the value is decoded into.
func checkValue(name string, value jsontext.Value, t reflect.Type) error {
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	switch kind := value.Kind(); t.Kind() {
	case reflect.Struct:
		return errors.New("must be a JSON object")
	case reflect.Slice:
		if t.Elem().Kind() == reflect.String {
			return errors.New("must be an array of strings")
		}
		return errors.New("must be an array")
	case reflect.Bool:
		if kind != jsontext.KindTrue && kind != jsontext.KindFalse {
			return errors.New("must be true or false")
		}
	case reflect.String:
		if kind != jsontext.KindString {
			return errors.New("must be a string")
		}
		if string(value) == `""` && t != reflect.TypeFor[requiredText]() {
			return emptyFaults[name]
		}
	default:
		if !isDigit(value[0]) {
			return errors.New("must be a whole number")
		}
		limits, ok := numberLimits[name]
		if !ok {
			limits = [2]uint64{1, math.MaxUint64}
		}
		if n, err := strconv.ParseUint(string(value), 10, 64); err != nil || n < limits[0] || n > limits[1] {
			return fmt.Errorf("must be a whole number from %d to %d", limits[0], limits[1])
		}
	}
	return nil
}

// requiredText is a field that can't be left out, so the advice in emptyFaults doesn't apply to it.
type requiredText string
