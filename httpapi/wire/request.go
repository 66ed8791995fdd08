package wire

import (
	"cmp"
	"errors"
	"fmt"
	"reflect"
	"strconv"
	"strings"
	"sync"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"

	"github.com/oncelog/oncelog"
)

// These requests have rules of their own. Each constant is the request's name in errors.
const (
	whatErasure = "erasure"
	whatRule    = "retention rule"
	whatLoss    = "loss"
)

// DecodeRequest decodes the body of a request without events, as strictly as events, and validates it. Unknown fields
// are errors. A type of this package needs no case here, unless errors should call it something other than "request".
func DecodeRequest[T any](d *Decoder, text []byte) (request T, err error) {
	switch any(request).(type) {
	case Transfer, Unfence, LostReply, oncelog.ConsumerSettings:
		if len(text) == 0 { // All their fields are optional.
			return request, nil
		}
	}
	err = d.anyRequest(text, &request)
	return request, err
}

func (d *Decoder) anyRequest(text []byte, request any) error {
	switch r := request.(type) {
	case *oncelog.ConsumerSettings:
		return convertedRequest(d, "consumer", text, r, (*settingsDocument).settings, r.Validate)
	case *oncelog.Refund:
		return convertedRequest(d, "refund", text, r, (*refundDocument).refund, r.Validate)
	case *oncelog.RefundBatch:
		return convertedRequest(d, "batch of refunds", text, r, (*refundBatchDocument).batch, r.Validate)
	case *oncelog.Thresholds:
		return d.thresholds(text, r)
	case *oncelog.RetentionRule:
		return d.request(whatRule, text, r, func() error {
			d.errors.check(!r.Resting, "/resting", "can't be set: a rule that is set does not rest; leave it out")
			return r.Validate()
		})
	case *oncelog.Erasure:
		return d.request(whatErasure, text, r, r.Validate)
	case *ClaimRequest:
		return d.request("claim", text, r, r.Validate)
	case *Ack:
		return d.request("acknowledgment", text, r, r.Validate)
	case *oncelog.Meter, *Keep: // The node validates a meter and its changes.
		return d.request("meter", text, r, nil)
	case *oncelog.MeterChange:
		return d.request("change of a meter", text, r, nil)
	case *Seek:
		return d.request("position", text, r, nil)
	case *LostReply:
		return d.request(whatLoss, text, r, nil)
	}
	return d.request("request", text, request, nil)
}

// convertedRequest is [Decoder.request] for a type whose JSON has other fields, which the type D declares.
func convertedRequest[T, D any](d *Decoder, what string, text []byte, r *T, value func(*D) T, validate func() error) error {
	var doc D
	return d.request(what, text, &doc, func() error {
		*r = value(&doc)
		return validate()
	})
}

// A checker is a request of this package that adds its own errors to a list.
type checker interface{ check(*errorList) }

// request decodes the body of a request into doc, a pointer to a struct, and then validates it. what
// is the name of the request in errors. validate may be nil.
func (d *Decoder) request(what string, text []byte, doc any, validate func() error) error {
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
	if len(d.errors.fields) > 0 {
		return d.errors.err()
	}
	if c, ok := doc.(checker); ok {
		c.check(&d.errors)
	}
	if validate == nil {
		return d.errors.err()
	}
	if invalid, ok := errors.AsType[*oncelog.ValidationError](validate()); ok {
		for _, f := range invalid.Fields {
			d.errors.addAt(f.Pointer, f.Detail)
		}
	}
	return d.errors.err()
}

// requestValue decodes the next value of a request into v. It leaves pointers and arrays to package
// json, which calls it again for each value in them. Package json would only return the first
// error, so requestValue records the errors and continues.
func (d *Decoder) requestValue(dec *jsontext.Decoder, v any) error {
	parent, index := dec.StackIndex(dec.StackDepth())
	inArray := parent == jsontext.KindBeginArray
	t, next := reflect.TypeOf(v).Elem(), dec.PeekKind()
	if lane, ok := v.(*int); ok && inArray { // No other array has ints.
		v = (*laneNumber)(lane)
	}
	own, isOwn := v.(json.Unmarshaler)
	switch {
	case inArray && index == d.maxElements():
		d.errors.addAt(string(dec.StackPointer().Parent()), fmt.Sprintf("must have at most %d elements", index))
		return errStop
	case isOwn:
	case t.Kind() == reflect.Struct && next == jsontext.KindBeginObject:
		return d.requestObject(dec, reflect.ValueOf(v).Elem())
	case t.Kind() == reflect.Pointer && next != jsontext.KindNull,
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
		err = d.decodeField(name, value, t, v)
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

// requestObject decodes the next object of a request into a struct.
func (d *Decoder) requestObject(dec *jsontext.Decoder, object reflect.Value) error {
	if _, err := dec.ReadToken(); err != nil {
		return err
	}
	for {
		name, err := dec.ReadToken()
		if err != nil || name.Kind() == jsontext.KindEndObject {
			return err
		}
		if err := json.UnmarshalDecode(dec, d.fieldOf(object, name.String())); err != nil {
			return err
		}
	}
}

// fieldOf returns where the value of an object's field goes.
func (d *Decoder) fieldOf(object reflect.Value, name string) any {
	fault := misplaced[object.Type()][name]
	if index, ok := indexesOf(object.Type())[name]; ok && fault == "" {
		return object.FieldByIndex(index).Addr().Interface()
	}
	if d.errors.what == whatLoss { // This request has always ignored unknown fields.
		return new(jsontext.Value)
	}
	return &unwanted{cmp.Or(fault, foreignField)}
}

// indexes caches the results of indexesOf.
var indexes sync.Map

// indexesOf returns the fields of a struct by their names in JSON, including those of embedded structs.
func indexesOf(t reflect.Type) map[string][]int {
	if known, ok := indexes.Load(t); ok {
		return known.(map[string][]int)
	}
	byName := make(map[string][]int)
	for _, field := range reflect.VisibleFields(t) {
		if name, _, _ := strings.Cut(field.Tag.Get("json"), ","); name != "" {
			byName[name] = field.Index
		}
	}
	indexes.Store(t, byName)
	return byName
}

// unwanted is the value of a field that a request can't have.
type unwanted struct{ fault string }

// UnmarshalJSON implements [json.Unmarshaler].
func (u *unwanted) UnmarshalJSON([]byte) error { return errors.New(u.fault) }

// decodeField checks a field's value, and decodes it into v, which points to a value of type t.
func (d *Decoder) decodeField(name string, value jsontext.Value, t reflect.Type, v any) (err error) {
	value = withoutZeroFraction(value)
	if err := d.checkValue(name, value, t); err != nil {
		return err
	}
	if id, isID := v.(*uint64); isID {
		*id, err = strconv.ParseUint(string(value), 10, 64) // faster, because an ack can have 1,000 ids
		return err
	}
	return json.Unmarshal(value, v, forms)
}
