package otlp

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"math"
	"math/big"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/internal/shipment"
)

// translator translates one message at a time from JSON to protobuf.
type translator struct {
	in  *shipment.Reader
	out []byte
}

// fieldFunc translates the value of one member of a message.
type fieldFunc func(t *translator, name []byte) error

// maxMessageBytes limits a translated message. A longer one can't fit in a payload: the densest
// payload, an array of zeros, needs 7 bytes here for every 2 bytes there.
const maxMessageBytes = 4 * oncelog.MaxPayloadBytes

// translate replaces t.out with the next message. After a fault, the message was skipped. After an
// error, the text isn't JSON.
func (t *translator) translate(field fieldFunc) (fault, err error) {
	t.out = t.out[:0]
	depth := t.in.StackDepth()
	fault = t.fields(field)
	if fault == nil || isSyntaxError(fault) {
		return nil, fault
	}
	for err == nil && t.in.StackDepth() > depth {
		_, err = t.in.ReadToken()
	}
	return fault, err
}

func (t *translator) fields(field fieldFunc) error {
	return t.in.Members(func(name []byte) error {
		if t.in.PeekKind() == 'n' { // null means that a field isn't set
			return t.in.SkipValue()
		}
		return field(t, name)
	})
}

func (t *translator) resource(name []byte) error {
	if string(name) == "attributes" {
		return t.messages(resourceAttributes, (*translator).pair)
	}
	return t.in.SkipValue()
}

func (t *translator) scope(name []byte) error {
	if string(name) == "name" {
		return t.string(scopeName)
	}
	return t.in.SkipValue()
}

func (t *translator) record(name []byte) error {
	switch string(name) {
	case "timeUnixNano", "time_unix_nano":
		return t.time(recordTime)
	case "observedTimeUnixNano", "observed_time_unix_nano":
		return t.time(recordObservedTime)
	case "severityNumber", "severity_number":
		return t.number(recordSeverityNumber, parseSeverity)
	case "severityText", "severity_text":
		return t.string(recordSeverityText)
	case "body":
		return t.message(recordBody, (*translator).value)
	case "attributes":
		return t.messages(recordAttributes, (*translator).pair)
	case "traceId", "trace_id":
		return t.bytes(recordTraceID, parseID)
	case "spanId", "span_id":
		return t.bytes(recordSpanID, parseID)
	case "eventName", "event_name":
		return t.string(recordEventName)
	}
	return t.in.SkipValue()
}

func (t *translator) pair(name []byte) error {
	switch string(name) {
	case "key":
		return t.string(pairKey)
	case "value":
		return t.message(pairValue, (*translator).value)
	}
	return t.in.SkipValue()
}

func (t *translator) value(name []byte) error {
	switch string(name) {
	case "stringValue", "string_value":
		return t.string(valueString)
	case "boolValue", "bool_value":
		return t.number(valueBool, parseBool)
	case "intValue", "int_value":
		return t.number(valueInt, parseInt)
	case "doubleValue", "double_value":
		return t.number(valueDouble, parseDouble)
	case "arrayValue", "array_value":
		return t.list(valueArray, (*translator).value)
	case "kvlistValue", "kvlist_value":
		return t.list(valueMap, (*translator).pair)
	case "bytesValue", "bytes_value":
		return t.bytes(valueBytes, parseBase64)
	}
	return t.in.SkipValue()
}

// list translates an ArrayValue or a KeyValueList.
func (t *translator) list(tag byte, item fieldFunc) error {
	return t.message(tag, func(t *translator, name []byte) error {
		if string(name) == "values" {
			return t.messages(listValues, item)
		}
		return t.in.SkipValue()
	})
}

func (t *translator) messages(tag byte, field fieldFunc) error {
	return t.in.Elements(func() error { return t.message(tag, field) })
}

func (t *translator) message(tag byte, field fieldFunc) error {
	// The length isn't known yet, so it gets a varint of four bytes. Leading zeros are allowed.
	t.out = append(t.out, tag, 0x80, 0x80, 0x80, 0)
	start := len(t.out)
	if err := t.fields(field); err != nil {
		return err
	}
	if len(t.out) > maxMessageBytes {
		return errTooLarge
	}
	for i, length := start-4, len(t.out)-start; length > 0; i, length = i+1, length>>7 {
		t.out[i] |= byte(length & 0x7f)
	}
	return nil
}

func (t *translator) string(tag byte) error {
	return t.bytes(tag, func(text []byte) ([]byte, error) { return text, nil })
}

func (t *translator) bytes(tag byte, parse func([]byte) ([]byte, error)) error {
	raw, err := t.in.ReadValue()
	switch {
	case err != nil:
		return err
	case raw.Kind() != '"':
		return shipment.ErrKind
	}
	value, err := parse(shipment.Unquote(raw))
	if len(t.out)+len(value) > maxMessageBytes {
		return errTooLarge
	}
	t.out = protowire.AppendBytes(append(t.out, tag), value)
	return err
}

// number translates a number or a boolean. Both may be in quotes.
func (t *translator) number(tag byte, parse func([]byte) (uint64, error)) error {
	text, err := t.in.ReadValue()
	if err != nil {
		return err
	}
	if text.Kind() == '"' {
		text = shipment.Unquote(text)
	}
	n, err := parse(text)
	t.out = append(t.out, tag)
	if tag&7 == fixed64 {
		t.out = protowire.AppendFixed64(t.out, n)
	} else {
		t.out = protowire.AppendVarint(t.out, n)
	}
	return err
}

// time translates a time. An unreadable time becomes 0, which means unknown.
func (t *translator) time(tag byte) error {
	return t.number(tag, func(text []byte) (uint64, error) {
		n, _ := parseInt(text)
		return n, nil
	})
}

var (
	errBool     = errors.New("boolValue must be true or false")
	errInt      = errors.New("intValue must be an integer of 64 bits")
	errDouble   = errors.New("doubleValue must be a number")
	errBytes    = errors.New("bytesValue must be base64")
	errID       = errors.New("traceId and spanId must be hex")
	errSeverity = errors.New("severityNumber must be an integer")
)

func parseBool(text []byte) (uint64, error) {
	if string(text) != "true" && string(text) != "false" {
		return 0, errBool
	}
	return protowire.EncodeBool(string(text) == "true"), nil
}

func parseInt(text []byte) (uint64, error) {
	if n, err := strconv.ParseInt(string(text), 10, 64); err == nil {
		return uint64(n), nil
	}
	// Protobuf's JSON also allows 2.0 and 1e3. The limits keep the exact arithmetic cheap.
	if f, err := strconv.ParseFloat(string(text), 64); err == nil && len(text) < 40 && math.Abs(f) < 1e19 {
		if f == 0 {
			return 0, nil
		}
		if n, ok := new(big.Rat).SetString(string(text)); ok && n.IsInt() && n.Num().IsInt64() {
			return uint64(n.Num().Int64()), nil
		}
	}
	return 0, errInt
}

func parseDouble(text []byte) (uint64, error) {
	f, err := strconv.ParseFloat(string(text), 64) // it knows NaN and Infinity
	if err != nil {
		return 0, errDouble
	}
	return math.Float64bits(f), nil
}

// parseSeverity also accepts names such as SEVERITY_NUMBER_INFO2. OTLP forbids them, but protobuf's
// libraries write them by default.
func parseSeverity(text []byte) (uint64, error) {
	if name, ok := bytes.CutPrefix(text, []byte("SEVERITY_NUMBER_")); ok {
		if i := slices.Index(severities, string(name)); i >= 0 {
			return uint64(i), nil
		}
	}
	n, err := parseInt(text)
	if err != nil {
		return 0, errSeverity
	}
	return n, nil
}

var severities = strings.Fields(`UNSPECIFIED TRACE TRACE2 TRACE3 TRACE4 DEBUG DEBUG2 DEBUG3 DEBUG4
	INFO INFO2 INFO3 INFO4 WARN WARN2 WARN3 WARN4 ERROR ERROR2 ERROR3 ERROR4 FATAL FATAL2 FATAL3 FATAL4`)

// parseBase64 accepts both alphabets, with or without padding.
func parseBase64(text []byte) ([]byte, error) {
	encoding := base64.RawStdEncoding
	if bytes.ContainsAny(text, "-_") {
		encoding = base64.RawURLEncoding
	}
	value, err := encoding.AppendDecode(nil, bytes.TrimRight(text, "="))
	if err != nil {
		return nil, errBytes
	}
	return value, nil
}

// parseID also accepts base64, which protobuf's libraries write by default. In base64, ids of 8 and
// 16 bytes end with padding, so they can't be mistaken for hex.
func parseID(text []byte) ([]byte, error) {
	decode := hex.AppendDecode
	if bytes.HasSuffix(text, []byte("=")) {
		decode = base64.StdEncoding.AppendDecode
	}
	id, err := decode(nil, text)
	if err != nil {
		return nil, errID
	}
	return id, nil
}
