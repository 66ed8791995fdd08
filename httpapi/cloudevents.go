package httpapi

import (
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"net/http"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/internal/rejection"
	"github.com/oncelog/oncelog/httpapi/wire"
)

const (
	mediaCloudEvent  = "application/cloudevents+json"
	mediaCloudEvents = "application/cloudevents-batch+json"
	// anyCloudEvent is the beginning of all media types for CloudEvents.
	anyCloudEvent = "application/cloudevents"
)

// isBinaryCloudEvent reports whether a request is a CloudEvent whose attributes are in the header.
func isBinaryCloudEvent(h http.Header) bool {
	hasAttributes := h["Ce-Specversion"] != nil || h["Ce-Id"] != nil
	return hasAttributes && !strings.HasPrefix(strings.ToLower(h.Get("Content-Type")), anyCloudEvent)
}

// publishCloudEvent handles POST /publish with a CloudEvent. The response has no body: some brokers
// interpret a body as another event, and then redeliver the CloudEvent again and again.
func (s *Server) publishCloudEvent(w http.ResponseWriter, r *http.Request) error {
	sc := s.getScratch()
	memory := reservation{budget: s.memory}
	defer s.putScratch(sc)
	defer memory.release()
	timeout, err := s.receive(w, r, &memory, func(in *requestBuffer) error {
		event, err := decodeCloudEvent(r.Header, in, s.now())
		sc.events = append(sc.events[:0], event)
		return err
	})
	if err != nil {
		return err
	}
	if prefers(r.Header, "respond-async") {
		return cloudEventError(singleEventError(s.enqueue(w, r, timeout, sc.events, nil, nil)))
	}
	receipts, err := s.storeCloudEvents(r, timeout, sc.events)
	if err != nil {
		return cloudEventError(singleEventError(err))
	}
	if receipts[0].Status == oncelog.Refused {
		return receipts[0].Err()
	}
	status := receipts[0].Status.String()
	if receipts[0].Conflict {
		status = "conflict"
	}
	w.Header()["Location"] = []string{locationOf(r, receipts[0].ID)}
	w.Header()["Oncelog-Status"] = []string{status}
	s.write(w, http.StatusNoContent, nil, nil)
	return nil
}

// storeCloudEvents is store for CloudEvents. Earlier versions kept the sender's order of
// attributes. If the sender retries an event that such a node stored, the log reports a conflict,
// which storeCloudEvents corrects.
func (s *Server) storeCloudEvents(
	r *http.Request, timeout time.Duration, events []oncelog.Event,
) ([]oncelog.Receipt, error) {
	ctx, cancel := startWork(r, timeout)
	defer cancel()
	hashes := make([]uint64, len(events)) // storing clears the events
	for i := range events {
		hashes[i] = maphash.Bytes(payloadSeed, events[i].Payload)
	}
	receipts, err := s.publishEvents(ctx, events)
	c := oncelog.Linearizable
	for i := range receipts {
		if !receipts[i].Conflict {
			continue
		}
		same, err := s.hasCloudEvent(ctx, receipts[i].ID, hashes[i], c)
		if err != nil {
			return nil, err
		}
		receipts[i].Conflict = !same
		c = oncelog.Stale // the first read has waited until this node has all events of the receipts
	}
	return receipts, err
}

// payloadSeed is the seed for the hashes of payloads in storeCloudEvents.
var payloadSeed = maphash.MakeSeed()

// hasCloudEvent reports whether the event with an id is a CloudEvent whose normal form has the
// given hash. It returns false if retention has removed the event.
func (s *Server) hasCloudEvent(ctx context.Context, id, hash uint64, c oncelog.Consistency) (bool, error) {
	for record, err := range s.log.Events(ctx, oncelog.Query{After: id - 1, Before: id + 1, Limit: 1}, c) {
		err = asUnavailable(err)
		if errors.Is(err, oncelog.ErrUnavailable) {
			// On its own, ErrUnavailable would tell the sender that no event of the request is
			// stored.
			return false, fmt.Errorf("%w: %w", oncelog.ErrOutcomeUnknown, err)
		}
		if err != nil {
			return false, err
		}
		stored, err := new(wire.Decoder).CloudEvent(record.Payload, record.Timestamp)
		return err == nil && maphash.Bytes(payloadSeed, stored.Payload) == hash, nil
	}
	return false, nil
}

// locationOf returns the URL of an event, relative to the request's URL, because a proxy may serve
// the node under another path.
func locationOf(r *http.Request, id uint64) string {
	location := "events/" + strconv.FormatUint(id, 10)
	if path, _, _ := strings.Cut(r.RequestURI, "?"); strings.HasSuffix(path, "/") {
		location = "../" + location
	}
	return location
}

// decodeCloudEvent decodes the CloudEvent in a request.
func decodeCloudEvent(h http.Header, in *requestBuffer, now time.Time) (oncelog.Event, error) {
	if !isBinaryCloudEvent(h) {
		event, err := in.decoder.CloudEvent(in.body, now)
		return event, in.blame(err)
	}
	attributes, err := attributesOf(h)
	if err != nil {
		return oncelog.Event{}, err
	}
	event, err := in.decoder.BinaryCloudEvent(attributes, in.body, now)
	return event, rejection.InTopic(err, attributes["type"])
}

// attributesOf returns the attributes of a CloudEvent in binary mode.
func attributesOf(h http.Header) (map[string]string, error) {
	attributes := make(map[string]string)
	if contentType := h.Get("Content-Type"); contentType != "" {
		attributes["datacontenttype"] = contentType
	}
	var faults []oncelog.FieldError
	for header, values := range h {
		name, ok := strings.CutPrefix(strings.ToLower(header), "ce-")
		if !ok {
			continue
		}
		value := attributeValue(name, values[0])
		detail := ""
		switch {
		case name == "datacontenttype" || name == "data" || name == "data_base64":
			detail = "isn't allowed as a header: the body is the data, and Content-Type is its type"
		case len(values) > 1:
			detail = fmt.Sprintf("is in the header %d times", len(values))
		case !utf8.ValidString(value):
			detail = "is not valid UTF-8"
		}
		if detail != "" {
			faults = append(faults, oncelog.FieldError{Pointer: "/" + name, Detail: detail})
		}
		attributes[name] = value
	}
	if faults != nil {
		return nil, &oncelog.ValidationError{Fields: faults}
	}
	return attributes, nil
}

// attributeValue returns the value of an attribute from its header. Senders put the value in
// quotes, escape it as in a URL, or do neither. The SDK for Go sends a URI unchanged, so any
// escapes in it belong to the URI.
func attributeValue(name, value string) string {
	if len(value) > 1 && value[0] == '"' && value[len(value)-1] == '"' {
		value = escaped.ReplaceAllString(value[1:len(value)-1], "$1")
	}
	plain, err := url.PathUnescape(value)
	isURI := name == "source" || name == "dataschema"
	if err != nil || isURI && !isEscapedURI(value, plain) {
		return value
	}
	return plain
}

// isEscapedURI reports whether the sender has escaped the URI plain to get value. Such a sender
// escapes either only the percent signs, because a URI contains nothing else that a header can't,
// or the delimiters too. Any other escape belongs to the URI itself. Removing it would give the URI
// of another source, whose events may have the same ids. Python's quote doesn't escape slashes, but
// no URI begins with https%3A//.
func isEscapedURI(value, plain string) bool {
	hasReserved := strings.ContainsAny(value, ";/?:@&=+$,#")
	if hasReserved && otherEscape.MatchString(value) && !escapedScheme.MatchString(value) {
		return false
	}
	_, err := url.PathUnescape(plain)
	return err == nil && !strings.ContainsFunc(plain, func(c rune) bool { return c <= ' ' || c == '"' || c > '~' })
}

// otherEscape matches an escape, as in a URL, of anything but a percent sign.
var otherEscape = regexp.MustCompile(`%([^2]|2[^5])`)

// escapedScheme matches the beginning of a URI whose colon is escaped.
var escapedScheme = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9+.-]*%3[Aa]//`)

// escaped matches a character with a backslash, in a value in quotes.
var escaped = regexp.MustCompile(`\\(.)`)

// cloudEventError returns an error of the log with pointers into the CloudEvents.
func cloudEventError(err error) error {
	var invalid *oncelog.ValidationError
	if !errors.As(err, &invalid) {
		return err
	}
	faults := make([]oncelog.FieldError, len(invalid.Fields))
	for i, f := range invalid.Fields {
		faults[i] = oncelog.FieldError{Pointer: cloudEventPointer(f.Pointer), Detail: f.Detail, Code: f.Code}
	}
	return withFieldErrors(err, faults)
}

// eventField splits a pointer into the event's index in a batch, its field, and the rest.
var eventField = regexp.MustCompile(`(?s)^(/\d+)?(/topic|/timestamp|/payload)(.*)`)

// cloudEventPointer turns a pointer into an event into a pointer into its CloudEvent. The topic is the
// CloudEvent's type, and the payload is the whole CloudEvent.
func cloudEventPointer(pointer string) string {
	switch parts := eventField.FindStringSubmatch(pointer); {
	case parts == nil:
		return pointer
	case parts[2] == "/topic":
		return parts[1] + "/type"
	case parts[2] == "/timestamp":
		return parts[1] + "/time"
	default:
		return parts[1] + parts[3]
	}
}
