package otlp

import (
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/oncelog/oncelog/httpapi/internal/shipment"
)

// The wire types of protobuf.
const (
	varint    = 0
	fixed64   = 1
	delimited = 2
)

// The tags of the fields in opentelemetry-proto that this package uses. A tag consists of a field's
// number and its wire type, so a field of the wrong type counts as unknown. Each tag fits in a byte.
const (
	requestResourceLogs    = 1<<3 | delimited
	responsePartialSuccess = 1<<3 | delimited

	// ResourceLogs is a group of ScopeLogs under a Resource, and ScopeLogs is a group of LogRecords
	// under an InstrumentationScope.
	groupHeader = 1<<3 | delimited
	groupItems  = 2<<3 | delimited

	resourceAttributes = 1<<3 | delimited
	scopeName          = 1<<3 | delimited

	recordTime           = 1<<3 | fixed64
	recordSeverityNumber = 2<<3 | varint
	recordSeverityText   = 3<<3 | delimited
	recordBody           = 5<<3 | delimited
	recordAttributes     = 6<<3 | delimited
	recordTraceID        = 9<<3 | delimited
	recordSpanID         = 10<<3 | delimited
	recordObservedTime   = 11<<3 | fixed64
	recordEventName      = 12<<3 | delimited

	pairKey   = 1<<3 | delimited
	pairValue = 2<<3 | delimited

	valueString = 1<<3 | delimited
	valueBool   = 2<<3 | varint
	valueInt    = 3<<3 | varint
	valueDouble = 4<<3 | fixed64
	valueArray  = 5<<3 | delimited
	valueMap    = 6<<3 | delimited
	valueBytes  = 7<<3 | delimited

	// listValues is the field of both ArrayValue and KeyValueList.
	listValues = 1<<3 | delimited
)

var errProtobuf = fmt.Errorf("%w: invalid protobuf", shipment.ErrMalformed)

// field is a field of a message. Depending on its wire type, it has a number or bytes.
type field struct {
	tag    uint64
	number uint64
	bytes  []byte
}

// fields reads the fields of a message, one per call of next.
type fields struct {
	field
	rest []byte
	err  error
}

// next returns false at the end of the message, and after an error.
func (f *fields) next() bool {
	if len(f.rest) == 0 {
		return false
	}
	number, kind, n := protowire.ConsumeTag(f.rest)
	if n >= 0 {
		f.tag = protowire.EncodeTag(number, kind)
		f.rest = f.rest[n:]
		switch kind {
		case varint:
			f.number, n = protowire.ConsumeVarint(f.rest)
		case fixed64:
			f.number, n = protowire.ConsumeFixed64(f.rest)
		case delimited:
			f.bytes, n = protowire.ConsumeBytes(f.rest)
		default:
			n = protowire.ConsumeFieldValue(number, kind, f.rest)
		}
	}
	if n < 0 {
		f.err = errProtobuf
		return false
	}
	f.rest = f.rest[n:]
	return true
}

// each calls use with the bytes of each field that has the tag.
func each(message []byte, tag uint64, use func([]byte) error) error {
	f := fields{rest: message}
	for f.next() {
		if f.tag != tag {
			continue
		}
		if err := use(f.bytes); err != nil {
			return err
		}
	}
	return f.err
}

// last returns the bytes of the last field that has the tag, or nil.
func last(message []byte, tag uint64) (value []byte, err error) {
	err = each(message, tag, func(b []byte) error {
		value = b
		return nil
	})
	return value, err
}

// request reads an ExportLogsServiceRequest.
func (d *decoder) request(message []byte) error {
	return each(message, requestResourceLogs, func(resourceLogs []byte) error {
		return group(resourceLogs, d.setResource, func(scopeLogs []byte) error {
			return group(scopeLogs, d.setScope, d.addRecord)
		})
	})
}

// group reads a ResourceLogs or a ScopeLogs. Its header may come after its items.
func group(message []byte, setHeader func([]byte), item func([]byte) error) error {
	header, err := last(message, groupHeader)
	if err != nil {
		return err
	}
	setHeader(header)
	return each(message, groupItems, item)
}
