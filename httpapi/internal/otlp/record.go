package otlp

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"errors"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/internal/shipment"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// decoder turns the messages of one request into events.
//
// The payload of a record must not change between versions, or a retry that reaches another node
// would be a conflict.
type decoder struct {
	shipment *shipment.Shipment
	payload  payload

	// resource and scope are the JSON that the next records get, or empty. If one of them can't be
	// used, its fault rejects these records.
	resource, scope           []byte
	resourceFault, scopeFault error
	source                    string
}

// setResource reads a Resource.
func (d *decoder) setResource(message []byte) {
	p := &d.payload
	p.reset()
	service := p.object(message, resourceAttributes, "service.name")
	d.resource = d.resource[:0]
	d.source = ""
	d.resourceFault = p.err
	if p.err == nil && len(p.text) > len("{}") {
		// Cleaning is slow, so the resource isn't left to be cleaned in each record.
		d.resource, d.resourceFault = wire.AppendCleanPayload(d.resource, p.text)
	}
	if service.tag == valueString && len(service.bytes) <= oncelog.MaxNameBytes {
		d.source = string([]rune(string(service.bytes))) // each invalid byte becomes U+FFFD
	}
}

// setScope reads an InstrumentationScope.
func (d *decoder) setScope(message []byte) {
	p := &d.payload
	p.reset()
	name, err := last(message, scopeName)
	if len(name) > 0 {
		p.string(name)
	}
	d.scope = append(d.scope[:0], p.text...)
	d.scopeFault = cmp.Or(err, p.err)
}

// record has the fields of a LogRecord, except its attributes.
type record struct {
	time, observed                             time.Time
	severityNumber                             int32
	severity, body, eventName, traceID, spanID []byte
	hasAttributes                              bool
}

func readRecord(message []byte) (r record, err error) {
	f := fields{rest: message}
	for f.next() {
		switch f.tag {
		case recordTime:
			r.time = timeOf(f.number)
		case recordObservedTime:
			r.observed = timeOf(f.number)
		case recordSeverityNumber:
			r.severityNumber = int32(f.number)
		case recordSeverityText:
			r.severity = f.bytes
		case recordBody:
			r.body = f.bytes
		case recordAttributes:
			r.hasAttributes = true
		case recordTraceID:
			r.traceID = f.bytes
		case recordSpanID:
			r.spanID = f.bytes
		case recordEventName:
			r.eventName = f.bytes
		}
	}
	return r, f.err
}

// timeOf returns the zero time for a time that is unknown, or that no event can have.
func timeOf(unixNano uint64) time.Time {
	t := time.Unix(0, int64(unixNano)).UTC()
	if unixNano == 0 || unixNano > math.MaxInt64 || t.Year() > oncelog.MaxYear {
		return time.Time{}
	}
	return t
}

// addRecord adds a LogRecord to the shipment.
func (d *decoder) addRecord(message []byte) error {
	e, err := d.event(message)
	if err != nil {
		return d.shipment.Reject(e.Key(), err)
	}
	return d.shipment.Add(e)
}

func (d *decoder) event(message []byte) (e oncelog.Event, err error) {
	r, err := readRecord(message)
	if err = cmp.Or(err, d.resourceFault, d.scopeFault); err != nil {
		return e, err
	}
	d.shipment.Observe(r.time)
	d.shipment.Observe(r.observed)
	e.Timestamp = cmp.Or(r.time, r.observed)
	e.Source = d.source
	// Rust's tracing names an event like "event src/main.rs:12", which would be a topic per line.
	if bytes.IndexByte(r.eventName, ' ') < 0 {
		e.Topic = string(r.eventName)
	}
	uid := d.writePayload(&r, message)
	if d.payload.err != nil {
		return e, d.payload.err
	}
	if e.Payload, err = d.shipment.Payload(d.payload.text); err != nil {
		return e, err
	}
	e.EventID, err = idOf(uid)
	return e, err
}

// writePayload writes the payload of a record, and returns its attribute log.record.uid.
func (d *decoder) writePayload(r *record, message []byte) (uid field) {
	p := &d.payload
	p.reset()
	p.raw("{")
	if body := p.anyValue(r.body); !isEmpty(body) {
		p.name(`"body":`)
		p.value(body)
	}
	if len(r.eventName) > 0 {
		p.name(`"event_name":`)
		p.string(r.eventName)
	}
	if len(r.severity) > 0 {
		p.name(`"severity":`)
		p.string(r.severity)
	}
	if r.severityNumber != 0 {
		p.name(`"severity_number":`)
		p.text = strconv.AppendInt(p.text, int64(r.severityNumber), 10)
	}
	if r.hasAttributes {
		p.name(`"attributes":`)
		uid = p.object(message, recordAttributes, "log.record.uid")
	}
	if len(d.resource) > 0 {
		p.name(`"resource":`)
		p.text = append(p.text, d.resource...)
	}
	if len(d.scope) > 0 {
		p.name(`"scope":`)
		p.text = append(p.text, d.scope...)
	}
	writeID(p, `"trace_id":`, r.traceID)
	writeID(p, `"span_id":`, r.spanID)
	p.raw("}")
	return uid
}

// isEmpty reports whether a value is missing, or has no characters, bytes, elements or members.
func isEmpty(value field) bool {
	return value.tag == 0 || value.tag&7 == delimited && len(value.bytes) == 0
}

// writeID writes the id of a trace or a span. Some SDKs send zeros for a record without one.
func writeID(p *payload, name string, id []byte) {
	if len(bytes.TrimLeft(id, "\x00")) > 0 && p.fits(len(id)) {
		p.name(name)
		p.text = append(hex.AppendEncode(append(p.text, '"'), id), '"')
	}
}

// idOf returns the event_id for the value of log.record.uid, or "" if there is none.
func idOf(uid field) (string, error) {
	switch {
	case isEmpty(uid):
		return "", nil
	case uid.tag == valueString:
		return string(uid.bytes), nil
	case uid.tag == valueInt, uid.tag == valueBytes:
		var p payload
		p.value(uid)
		return strings.Trim(string(p.text), `"`), nil
	}
	return "", errors.New("the attribute log.record.uid must be a string, an integer or bytes")
}
