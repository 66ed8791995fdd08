// Package bulk turns a request of Elasticsearch's bulk API into events, and their results into a
// response. It also answers what shippers ask Elasticsearch before they send.
//
// The package does no I/O. Package httpapi uses it to serve /elasticsearch/ and /_bulk.
package bulk

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/internal/shipment"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// Source is the source of documents that name no usable host.
const Source = "bulk"

// Action is what a request asks for one document.
type Action uint8

// The actions. Only actionIndex and actionCreate store an event.
const (
	actionUnknown Action = iota
	actionIndex
	actionCreate
	actionUpdate
	actionDelete
)

var actions = map[string]Action{
	"index": actionIndex, "create": actionCreate, "update": actionUpdate, "delete": actionDelete,
}

var (
	errNoAction   = errors.New(`a line such as {"create":{}} must come before each document`)
	errAction     = errors.New(`the action must be one line of JSON, such as {"create":{"_index":"logs","_id":"1"}}`)
	errImmutable  = errors.New("events can't be updated or deleted; use the action create or index")
	errNoDocument = errors.New("the action has no document")
)

// Decode adds the documents of a request to s, and returns the action of each. index is the index in
// the request's path, or "". The error is a [shipment.ErrMalformed] or an error of s.
func Decode(s *shipment.Shipment, body []byte, index string) ([]Action, error) {
	d := decoder{shipment: s, rest: bytes.TrimPrefix(body, []byte("\ufeff")), defaultTopic: topicOf(index)}
	var all []Action
	var fault error // of the previous record
	anyAction := false
	for len(d.rest) > 0 {
		line := d.nextLine()
		if len(line) == 0 {
			continue
		}
		action, e, err := d.record(line)
		if action == actionUnknown && continues(line, fault) {
			continue
		}
		all = append(all, action)
		anyAction = anyAction || action != actionUnknown
		fault = err
		if fault != nil {
			err = s.Reject(e.Key(), fault)
		} else {
			err = s.Add(e)
		}
		if err != nil {
			return nil, err
		}
	}
	if !anyAction {
		return nil, fmt.Errorf("%w: the body has no action; %w", shipment.ErrMalformed, errNoAction)
	}
	return all, nil
}

// continues reports whether a line that isn't an action belongs to the record before it, which was
// rejected with a fault. Such a line gets no item, because clients match items and records by their
// position.
func continues(line []byte, fault error) bool {
	hasLineFeed := errors.Is(fault, wire.ErrNotJSON) && line[0] != '{'
	return hasLineFeed || errors.Is(fault, errNoAction) || errors.Is(fault, errNoDocument)
}

type decoder struct {
	shipment *shipment.Shipment
	// rest has the lines that haven't been read.
	rest         []byte
	json         shipment.Reader
	defaultTopic string
	// index is the last index in an action, and topic is its topic.
	index, topic string
}

func (d *decoder) nextLine() (line []byte) {
	line, d.rest, _ = bytes.Cut(d.rest, []byte("\n"))
	return bytes.Trim(line, " \t\r")
}

// record reads an action, and the document after it.
func (d *decoder) record(line []byte) (action Action, e oncelog.Event, err error) {
	action, e, err = d.action(line)
	switch action {
	case actionUnknown:
		return action, e, errNoAction
	case actionDelete:
		return action, e, errImmutable
	case actionUpdate:
		err = errImmutable
	default:
	}
	document := d.nextLine()
	switch {
	case err != nil:
		return action, e, err
	case len(document) == 0:
		return action, e, errNoDocument
	}
	e.Payload, err = d.shipment.Payload(document)
	if err == nil {
		e.Timestamp, e.Source = d.describe(e.Payload)
		d.shipment.Observe(e.Timestamp)
	}
	return action, e, err
}

// action reads the line of an action, and returns an event with its topic and id. If the line begins
// like an action, the action is known even after an error.
func (d *decoder) action(line []byte) (action Action, e oncelog.Event, err error) {
	var index, id jsontext.Value
	in, first := &d.json, true
	in.Open(line)
	err = in.Members(func(name []byte) error {
		if !first {
			return errAction
		}
		action = actions[string(name)]
		first = false
		if action == actionUnknown || in.PeekKind() != '{' {
			action = actionUnknown
			return errNoAction
		}
		return in.Members(func(name []byte) error {
			value, err := in.ReadValue()
			switch string(name) {
			case "_index":
				index = value
			case "_id":
				id = value
			}
			return err
		})
	})
	indexText, indexOK := textOf(index)
	idText, idOK := textOf(id)
	if err != nil || !in.AtEnd() || !indexOK || !idOK {
		return action, e, errAction
	}
	if string(indexText) != d.index {
		d.index = string(indexText)
		d.topic = topicOf(d.index)
	}
	return action, oncelog.Event{Topic: cmp.Or(d.topic, d.defaultTopic), EventID: string(idText)}, nil
}

// textOf returns the text of a string or a number. The text of null or a missing value is empty. For
// any other value, ok is false.
func textOf(value jsontext.Value) (text []byte, ok bool) {
	switch value.Kind() {
	case '"':
		return shipment.Unquote(value), true
	case '0':
		return value, true
	default:
		return nil, len(value) == 0 || value.Kind() == 'n'
	}
}

// datedIndex matches the name of an index for one day, such as logs-2026.12.25.
var datedIndex = regexp.MustCompile(`^(.+)[-_.](?:19|20)\d\d[-_.](?:0[1-9]|1[0-2])[-_.](?:0[1-9]|[12]\d|3[01])$`)

// topicOf returns the topic for an index. It removes a date, because each topic uses memory
// permanently.
func topicOf(index string) string {
	if len(index) <= 2*oncelog.MaxNameBytes { // a longer one is rejected anyway
		if parts := datedIndex.FindStringSubmatch(index); parts != nil {
			return parts[1]
		}
	}
	return index
}

// describe returns the time and the host in a clean document, as far as it has them.
func (d *decoder) describe(document []byte) (at time.Time, host string) {
	// Both lists are in order of preference.
	var times [2]jsontext.Value
	var hosts [4]jsontext.Value
	in := &d.json
	in.Open(document)
	_ = in.Members(func(name []byte) error { // the document is valid
		if string(name) == "host" && in.PeekKind() == '{' {
			return in.Members(func(name []byte) error {
				value, err := in.ReadValue()
				if string(name) == "name" {
					hosts[0] = value
				}
				return err
			})
		}
		value, err := in.ReadValue()
		switch string(name) {
		case "@timestamp":
			times[0] = value
		case "timereported":
			times[1] = value
		case "host.name":
			hosts[0] = value
		case "host":
			hosts[1] = value
		case "HOST":
			hosts[2] = value
		case "fromhost":
			hosts[3] = value
		}
		return err
	})
	for _, value := range hosts {
		if host == "" && value.Kind() == '"' {
			host = string(shipment.Unquote(value))
		}
	}
	for _, value := range times {
		if text, _ := textOf(value); at.IsZero() && len(text) > 0 && len(text) <= maxTimeBytes {
			at, _ = oncelog.ParseTimestamp(string(text)) // zero after an error
		}
	}
	return at, host
}

// maxTimeBytes is longer than any timestamp. Parsing a long text would be slow.
const maxTimeBytes = 128
