package raftfsm

import (
	"encoding/json"
	"fmt"
	"strings"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/consumer"
	"github.com/oncelog/oncelog/raftfsm/meter"
)

// description explains what an operation does, for a person whose log lacks it.
type description struct {
	// text is [ManualChange.Text], or "" if a program has sent the operation on its own.
	//
	// Anyone who can read the cluster's status sees the text, and no purge removes it. So it must not
	// contain a secret, a value from an event, or the reason for an erasure.
	text string
	// request is [LeftOutChange.Request].
	request any
	// erased and trimmed are the highest positions that an erasure and retention remove, or 0.
	erased, trimmed uint64
}

// A [LeftOutChange.Request] is one of these types, an [oncelog.Erasure], an [oncelog.RetentionRule] or a new [oncelog.Meter].
type (
	// TokenRequest creates a token. It has what a person chooses.
	TokenRequest struct {
		Name, Expires string
		Can, Topics   []string
		Rate          int
	}
	// RevocationRequest revokes a token.
	RevocationRequest struct{ Token uint32 }
	// SchemaRequest sets a topic's schema, or removes it if Document is empty.
	SchemaRequest struct{ Topic, Document string }
	// ConsumerRemovalRequest removes a consumer.
	ConsumerRemovalRequest struct{ Consumer string }
	// MeterRemovalRequest removes a meter.
	MeterRemovalRequest struct{ Meter string }
	// MeterChangeRequest changes a meter.
	MeterChangeRequest struct {
		Meter string
		oncelog.MeterChange
	}
	// KeepRequest sets how long a meter keeps its rows, as in [oncelog.Meter.Keep].
	KeepRequest struct{ Meter, Keep string }
	// ThresholdsRequest sets a meter's thresholds, or removes them if they are zero.
	ThresholdsRequest struct {
		Meter string
		oncelog.Thresholds
		NewRules bool
	}
	// ForgetRequest forgets the rows of a meter that have certain values in Fields. The log doesn't keep those values.
	ForgetRequest struct {
		Meter, Reason string
		Fields        []string
	}
)

// describe describes an operation of a batch. meters are the meters before it.
func (o *Operation) describe(meters meter.Set, batch []Operation) description {
	if describe := o.declaration().describe; describe != nil {
		return describe(o, meters, batch)
	}
	return description{}
}

func describeNewToken(o *Operation, _ meter.Set, _ []Operation) (d description) {
	var token TokenRequest
	if json.Unmarshal(o.Argument, &token) == nil {
		d.request = token
	}
	d.text = fmt.Sprintf("create a token to replace %q (%08x)", token.Name, o.Subject) // without a name, the id still identifies it
	return d
}

func describeRevocation(o *Operation, _ meter.Set, _ []Operation) description {
	return description{text: fmt.Sprintf("revoke the token %08x", o.Subject), request: RevocationRequest{Token: o.Subject}}
}

func describeSchema(o *Operation, _ meter.Set, _ []Operation) description {
	topic, document, _ := decodeSchema(o.Argument)
	verb := "set"
	if len(document) == 0 {
		verb = "remove"
	}
	return description{text: fmt.Sprintf("%s the schema of %q", verb, topic), request: SchemaRequest{Topic: topic, Document: string(document)}}
}

func describeDelete(o *Operation, _ meter.Set, _ []Operation) description {
	d, _ := consumer.DecodeDelete(o.Argument)
	if d.Letter != 0 {
		return description{}
	}
	return description{text: fmt.Sprintf("remove the consumer %q", d.Name), request: ConsumerRemovalRequest{Consumer: d.Name}}
}

func describePause(o *Operation, _ meter.Set, _ []Operation) description {
	p, _ := consumer.DecodePause(o.Argument)
	if p.Resume {
		return description{text: fmt.Sprintf("resume the consumer %q", p.Name)}
	}
	return description{text: fmt.Sprintf("pause the consumer %q", p.Name)}
}

func describeRule(o *Operation, _ meter.Set, _ []Operation) description {
	r, _, _ := decodeRule(o.Argument)
	rule := "the default retention rule"
	if r.Topic != "" {
		rule = fmt.Sprintf("the retention rule of %q", r.Topic)
	}
	var limits []string
	if r.MaxAge > 0 {
		limits = append(limits, r.MaxAge.String())
	}
	if r.MaxEvents > 0 {
		limits = append(limits, fmt.Sprint(r.MaxEvents, " events"))
	}
	if r.MaxBytes > 0 {
		limits = append(limits, fmt.Sprint(r.MaxBytes, " bytes"))
	}
	if r.KeepKeys > 0 {
		limits = append(limits, "keys for "+r.KeepKeys.String())
	}
	if r.Forever {
		limits = append(limits, "forever")
	}
	if len(limits) == 0 {
		return description{text: "remove " + rule, request: r}
	}
	return description{text: "set " + rule + " to " + strings.Join(limits, ", "), request: r}
}

func describeTrim(o *Operation, _ meter.Set, _ []Operation) description {
	return description{trimmed: o.trim().Last}
}

// listedRanges limits the ranges of positions in the text of an erasure.
const listedRanges = 32

func describeErasure(o *Operation, _ meter.Set, _ []Operation) (d description) {
	e, doubtful := o.requestedErasure()
	var parts []string
	if n := len(e.IDs); n > 0 {
		d.erased = e.IDs[n-1]
		parts = append(parts, eventsAt(e.IDs))
	}
	if e.Expired {
		parts = append(parts, "the remains of expired events")
	}
	if len(parts) > 0 {
		d.text = "erase " + strings.Join(parts, ", and ")
		d.request = e
	}
	if n := len(doubtful); n > 0 {
		d.erased = max(d.erased, doubtful[n-1])
		d.text += "; retention had already removed " + eventsAt(doubtful) + ", so only erase what the request itself named"
	}
	return d
}

// eventsAt names the events at sorted positions.
func eventsAt(ids []uint64) string {
	switch ranges := RangesOf(ids); {
	case len(ids) == 1:
		return fmt.Sprintf("the event at position %d", ids[0])
	case len(ranges) <= listedRanges:
		return "the events at positions " + strings.Join(ranges, ", ")
	}
	return fmt.Sprintf("%d of the events at positions %d-%d", len(ids), ids[0], ids[len(ids)-1])
}

// RangesOf returns the ranges of sorted positions, such as "3" and "5-9".
func RangesOf(ids []uint64) (ranges []string) {
	for len(ids) > 0 {
		n := 1
		for n < len(ids) && ids[n] == ids[n-1]+1 {
			n++
		}
		text := fmt.Sprint(ids[0])
		if n > 1 {
			text += fmt.Sprint("-", ids[n-1])
		}
		ranges = append(ranges, text)
		ids = ids[n:]
	}
	return ranges
}

func describeNewMeter(o *Operation, _ meter.Set, _ []Operation) description {
	m, _ := meter.Decode(0, o.Argument)
	d := description{text: "create " + meterText(m.Name), request: m.Meter}
	if m.IsBalance() && m.After == nil {
		d.text += fmt.Sprintf(", before you copy any of its grants from %q", m.Grants)
	}
	return d
}

// meterName returns "" for a meter that was created after the state that is known here.
func meterName(meters meter.Set, number uint32) string {
	if m := meters.Numbered(number); m != nil {
		return m.Name
	}
	return ""
}

func meterText(name string) string {
	if name == "" {
		return "a meter"
	}
	return fmt.Sprintf("the meter %q", name)
}

// aboutMeter leaves out the request if the meter's name is unknown.
func aboutMeter(name, text string, request any) description {
	if name == "" {
		return description{text: text}
	}
	return description{text: text, request: request}
}

func describeMeterRemoval(o *Operation, meters meter.Set, _ []Operation) description {
	name := meterName(meters, o.Subject)
	return aboutMeter(name, "remove "+meterText(name), MeterRemovalRequest{Meter: name})
}

// describeChange keeps the conditions themselves out of the text, because they may name a customer.
func describeChange(o *Operation, meters meter.Set, _ []Operation) description {
	name, c := meterName(meters, o.Subject), o.meterChange()
	subject := meterText(name)
	var fields, parts []string
	if c.Topics != nil {
		fields = append(fields, "topics")
	}
	if c.Where != nil {
		fields = append(fields, "conditions")
	}
	if c.Aliases != nil {
		fields = append(fields, "aliases")
	}
	if fields != nil {
		parts = append(parts, fmt.Sprintf("change %s (%s) before you copy the events that followed", subject, strings.Join(fields, ", ")))
		subject = "it"
	}
	switch {
	case c.Protected == nil:
	case *c.Protected:
		parts = append(parts, "protect "+subject)
	default:
		parts = append(parts, "stop protecting "+subject)
	}
	return aboutMeter(name, strings.Join(parts, ", and "), MeterChangeRequest{Meter: name, MeterChange: c})
}

func describeKeep(o *Operation, meters meter.Set, _ []Operation) description {
	name, keep := meterName(meters, o.Subject), o.keepText()
	return aboutMeter(name, fmt.Sprintf("set the keep of %s to %s", meterText(name), keep), KeepRequest{Meter: name, Keep: keep})
}

func describeThresholds(o *Operation, meters meter.Set, _ []Operation) description {
	name, t := meterName(meters, o.Subject), o.thresholds()
	verb := "set"
	if t.IsZero() {
		verb = "remove"
	}
	return aboutMeter(name, verb+" the thresholds of "+meterText(name), ThresholdsRequest{Meter: name, Thresholds: t})
}

func describeNewRules(o *Operation, meters meter.Set, _ []Operation) description {
	name := meterName(meters, o.Subject)
	request := ThresholdsRequest{Meter: name, Thresholds: o.thresholds(), NewRules: true}
	return aboutMeter(name, "set the thresholds of "+meterText(name)+", with the new rules", request)
}

// describeForgetting only finds the request in its last batch, which ends with a [NewScope] and a [NewErasureNote].
func describeForgetting(o *Operation, meters meter.Set, batch []Operation) description {
	m, n := meters.Numbered(o.Subject), len(batch)
	d := description{text: "forget rows of " + meterText(meterName(meters, o.Subject))}
	if m == nil || n < 2 || batch[n-2].Code != ForgetRows || batch[n-1].Code != EraseEvents {
		return d
	}
	if scope := scopeOfRows(m, append(meter.PrefixOf(m.Number), batch[n-2].Argument...)); scope.Fields != nil {
		note, _ := batch[n-1].requestedErasure()
		_, reason, _ := strings.Cut(note.Reason, "; ")
		d.request = ForgetRequest{Meter: m.Name, Reason: reason, Fields: scope.Fields}
	}
	return d
}
