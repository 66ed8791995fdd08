// Package shipment has the rules that the protocols of log shippers share. A protocol adds the
// records of a request to a [Shipment], and builds its response from the results.
//
// A small request can have far more events than fit in a batch, because OTLP copies a resource into
// each of its records. A shipper can't split such a request, so it is stored in parts. It is then
// decoded twice: [Read] checks all of it and assigns the ids, but keeps no events, and
// [Shipment.Publish] decodes one part at a time.
//
// Invariants:
//   - A record that can never be stored doesn't stop the others.
//   - Nothing is stored of a request that is malformed or too large.
//   - The events in memory stay within the limits of a batch, however far a request expands.
//   - Two records of one request never get the same id, unless their sender chose it.
//   - The id of a record doesn't depend on the part that it is in.
//   - The reason for a rejection contains neither the record's payload nor its id.
//
// The package does no I/O.
package shipment

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/internal/rejection"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// The limits of one request.
const (
	// MaxRecords bounds the memory for results, which a response needs all at the same time. Lines of
	// 68 bytes reach the limit of a body first.
	MaxRecords = 500_000
	// MaxEventBytes bounds the work. A request that takes longer than its shipper waits would be
	// retried forever.
	MaxEventBytes = 256 << 20
)

// DefaultTopic is the topic of a record that names none.
const DefaultTopic = "logs"

// ErrMalformed means that a protocol can't read a request, or a record in it.
var ErrMalformed = errors.New("malformed")

// Options configures a shipment.
type Options struct {
	// Topic, if set, is the topic of all records.
	Topic string
	// Source is the source of records without a usable one.
	Source string
	// Now is the timestamp of records without one.
	Now time.Time
	// Reserve is called with the memory that the shipment needs so far. Its error ends the shipment.
	Reserve func(bytes int) error
}

// Decoder calls [Shipment.Add] or [Shipment.Reject] for each record in the body of a request, and
// stops at their first error. It must make the same calls whenever it gets the same body.
type Decoder func(s *Shipment, body []byte) error

// Shipment collects the records of one request.
type Shipment struct {
	// Results has an entry for each record, in order.
	Results []Result

	options Options
	clock   clock
	// size is the length of all names and payloads, and resultSize that of the texts in Results.
	size, resultSize int
	// events has an entry for each result without a fault, in order, unless inParts is set.
	events []oncelog.Event

	// inParts is set once the records exceed the limits of a batch.
	inParts bool
	// body and decode yield the records. After Read, only a shipment in parts still has its body.
	body   []byte
	decode Decoder
	// discarded is the memory for payloads that are only checked.
	discarded []byte
	// parts receives the records while the body is decoded for the second time.
	parts *partWriter
}

// Result is what happened to one record. A request can have half a million, so it has only those parts
// of an [oncelog.Receipt] that apply to events without limits.
type Result struct {
	// Key may be incomplete if the record has a fault.
	oncelog.Key
	// ID, Status and Conflict are set once the shipment is published.
	ID       uint64
	Status   oncelog.Status
	Conflict bool
	// reason is an index into reasons. Like hasBadTopic, it fits into the padding, and only applies with a Fault.
	reason      uint8
	hasBadTopic bool
	// Fault is the reason why the record is invalid, or "".
	Fault string
}

// reasons are those for which a single record can be rejected. The first one also stands for a protocol's own errors.
var reasons = []string{
	string(wire.CodeInvalidEvent), string(wire.CodeNotJSON), string(wire.CodeTooLarge), "forbidden",
	oncelog.FailedSchema, oncelog.FailedGrant, oncelog.FailedUsage,
}

func reasonOf(err error) uint8 {
	// Most errors are a protocol's own, and finding their cause would take memory for each record.
	if !errors.Is(err, oncelog.ErrInvalid) && !errors.Is(err, oncelog.ErrTooLarge) && !errors.Is(err, wire.ErrNotJSON) {
		return 0
	}
	cause, _ := rejection.CauseOf(err)
	return uint8(max(slices.Index(reasons, cause.Reason), 0))
}

// Cause returns what a node lists about a record with a Fault.
func (r *Result) Cause() rejection.Cause {
	if r.hasBadTopic {
		return rejection.Cause{Reason: reasons[r.reason]}
	}
	return rejection.Cause{Topic: r.Topic, Reason: reasons[r.reason]}
}

// Rejection returns the reason why the record isn't in the log, or "" if it is.
func (r *Result) Rejection() string {
	if r.Conflict {
		return fmt.Sprintf("event %d has the same id and another payload", r.ID)
	}
	if r.Status == oncelog.Refused {
		return "an event with this id was refused by a limit, and a refusal is final"
	}
	return r.Fault
}

// Read decodes the uncompressed body of a request. If the shipment is [Shipment.InParts], it keeps
// body, which the caller must then leave unchanged.
func Read(o Options, body []byte, decode Decoder) (*Shipment, error) {
	s := &Shipment{options: o, body: body, decode: decode}
	if err := decode(s, body); err != nil {
		return nil, err
	}
	s.assignIDs(body)
	if !s.inParts {
		s.body = nil
	}
	return s, nil
}

// InParts reports whether the records exceed the limits of a batch.
func (s *Shipment) InParts() bool { return s.inParts }

// Payload returns a clean copy of a record's JSON, which the caller may use until it has added the
// record. After an error, reject the record.
func (s *Shipment) Payload(text []byte) (payload []byte, err error) {
	if s.inParts && s.parts == nil {
		payload, err = wire.AppendCleanPayload(s.discarded[:0], text)
		s.discarded = payload
	} else {
		payload, err = wire.AppendCleanPayload(make([]byte, 0, min(len(text), oncelog.MaxPayloadBytes)), text)
	}
	// Rejected payloads count too. Otherwise, nothing would limit how often a large resource is
	// copied into records.
	s.size += max(len(text), len(payload))
	return payload, err
}

// Add adds a record whose payload comes from [Shipment.Payload]. All other fields may be empty. If
// the record is invalid, Add rejects it. An error means that the whole request must fail.
func (s *Shipment) Add(e oncelog.Event) error {
	key := oncelog.Key{Topic: s.topicOf(e.Topic), EventID: e.EventID}
	e.Topic = key.Topic
	e.EventID = cmp.Or(key.EventID, pendingID)
	e.Source = cmp.Or(e.Source, s.options.Source)
	if e.Timestamp.IsZero() {
		e.Timestamp = s.options.Now
	}
	if e.Validate() != nil {
		e.Source = s.options.Source
		if err := e.Validate(); err != nil {
			return s.Reject(key, err)
		}
	}
	if s.parts != nil {
		return s.parts.add(e)
	}
	s.size += len(e.Topic) + len(e.EventID) + len(e.Source)
	s.resultSize += len(e.EventID)
	if !s.inParts {
		s.events = append(withCapacity(s.events, oncelog.MaxBatchEvents+1), e)
	}
	return s.add(Result{Key: key})
}

func (s *Shipment) topicOf(own string) string { return cmp.Or(s.options.Topic, own, DefaultTopic) }

// Reject adds a record that can't be stored, with as much of its key as is known. An error means
// that the whole request must fail.
func (s *Shipment) Reject(key oncelog.Key, reason error) error {
	if s.parts != nil {
		s.parts.skip()
		return nil
	}
	hasBadTopic := !rejection.IsTopic(cmp.Or(s.options.Topic, key.Topic))
	key.Topic = shortened(s.topicOf(key.Topic))
	key.EventID = shortened(key.EventID)
	s.resultSize += len(key.EventID)
	return s.add(Result{
		Key: key, Fault: describe(wire.FieldErrors(reason)[0]),
		reason: reasonOf(reason), hasBadTopic: hasBadTopic,
	})
}

// shortened returns the beginning of a name that is too long for a response to repeat it.
func shortened(name string) string {
	if len(name) <= oncelog.MaxNameBytes {
		return name
	}
	return strings.Clone(name[:oncelog.MaxNameBytes]) // a slice would keep all of it in memory
}

func describe(f oncelog.FieldError) string {
	return strings.TrimSpace(strings.TrimPrefix(f.Pointer, "/") + " " + f.Detail)
}

func (s *Shipment) add(r Result) error {
	switch {
	case len(s.Results) == MaxRecords:
		return fmt.Errorf("more than %d records: %w; send smaller batches", MaxRecords, oncelog.ErrTooLarge)
	case s.size > MaxEventBytes:
		return fmt.Errorf("records whose events have more than %d bytes: %w; send smaller batches",
			MaxEventBytes, oncelog.ErrTooLarge)
	case len(s.Results) == oncelog.MaxBatchEvents, s.size > oncelog.MaxBodyBytes:
		s.inParts = true
		s.events = nil
	}
	var previous Result
	if len(s.Results) > 0 {
		previous = s.Results[len(s.Results)-1]
	}
	r.Topic = s.keep(r.Topic, previous.Topic)
	r.Fault = s.keep(r.Fault, previous.Fault)
	s.Results = append(withCapacity(s.Results, MaxRecords), r)
	return s.options.Reserve(s.Bytes())
}

// keep returns a text for a result. Most records have the same topic as the record before, and then
// share its memory.
func (s *Shipment) keep(text, previous string) string {
	if text == previous {
		return previous
	}
	s.resultSize += len(text)
	return text
}

// withCapacity returns a list with capacity for one more of at most longest records. append alone grows a
// long list in small steps, which together allocate five times its size.
func withCapacity[T any](list []T, longest int) []T {
	if len(list) < cap(list) {
		return list
	}
	return append(make([]T, 0, min(4*len(list)+8, longest)), list...)
}

// Bytes returns about how much memory the shipment needs, including the body while it has one.
func (s *Shipment) Bytes() int {
	const resultBytes, eventBytes = 64, 112
	if s.inParts {
		const part = partBytes + oncelog.MaxPayloadBytes + partEvents*eventBytes
		return len(s.body) + s.resultSize + cap(s.Results)*resultBytes + part
	}
	return len(s.body) + s.size + len(s.Results)*(resultBytes+eventBytes)
}
