package raftfsm

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/consumer"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// ManualChange is a change that a person has asked for, such as an erasure or a revoked token.
//
// If a log yields to a related log, publishers can resend its events, but no program repeats its
// manual changes. So the state machine lists them, and the log that continues shows those that it
// lacks. Earlier versions don't keep the list, so it isn't part of the digest.
type ManualChange struct {
	// Log is the cluster in which the change was made, and Index is the entry of its Raft log.
	Log   uuid.UUID `json:"log"`
	Index uint64    `json:"index"`
	At    time.Time `json:"at"`
	// Text tells a person how to repeat the change.
	Text string `json:"text"`
	// Position is the highest position of an event that Text names, or 0.
	Position uint64 `json:"position,omitzero"`
}

// describe returns the Text and Position of the manual change that an operation makes. The text is
// "" for operations that programs send on their own. A new operation needs a case here, and in [LeftOut.repeat].
//
// Anyone who can read the cluster's status sees the text, and no purge removes it. So it must not
// contain a secret, a value from an event, or the reason for an erasure.
func (o *Operation) describe(meters meter.Set) (text string, position uint64) {
	switch o.Code { // check has accepted the argument, so decoding can't fail
	case EraseEvents:
		return describeErasure(o.requestedErasure())
	case PutToken:
		var token struct {
			Name string `json:"name"`
		}
		_ = json.Unmarshal(o.Argument, &token) // without a name, the id still identifies the token
		return fmt.Sprintf("create a token to replace %q (%08x)", token.Name, o.Subject), 0
	case RemoveToken:
		return fmt.Sprintf("revoke the token %08x", o.Subject), 0
	case SetSchema:
		topic, document, _ := decodeSchema(o.Argument)
		if len(document) == 0 {
			return fmt.Sprintf("remove the schema of %q", topic), 0
		}
		return fmt.Sprintf("set the schema of %q", topic), 0
	case SetRetention:
		rule, _, _ := decodeRule(o.Argument)
		return describeRule(rule), 0
	case CreateMeter:
		m, _ := meter.Decode(0, o.Argument)
		if m.IsBalance() && m.After == nil {
			return fmt.Sprintf("create the meter %q, before you copy any of its grants from %q", m.Name, m.Grants), 0
		}
		return fmt.Sprintf("create the meter %q", m.Name), 0
	case RemoveMeter:
		return "remove " + describeMeter(meters, o.Subject), 0
	case ChangeMeter:
		return describeChange(o.meterChange(), describeMeter(meters, o.Subject)), 0
	case SetKeep:
		return fmt.Sprintf("set the keep of %s to %s", describeMeter(meters, o.Subject), o.keepText()), 0
	case SetThresholds:
		if o.thresholds().IsZero() {
			return "remove the thresholds of " + describeMeter(meters, o.Subject), 0
		}
		return "set the thresholds of " + describeMeter(meters, o.Subject), 0
	case SetNewRules:
		return "set the thresholds of " + describeMeter(meters, o.Subject) + ", with the new rules", 0
	case ForgetRows:
		return "forget rows of " + describeMeter(meters, o.Subject), 0
	case DeleteConsumer:
		if d, _ := consumer.DecodeDelete(o.Argument); d.Letter == 0 {
			return fmt.Sprintf("remove the consumer %q", d.Name), 0
		}
	case PauseConsumer:
		p, _ := consumer.DecodePause(o.Argument)
		if p.Resume {
			return fmt.Sprintf("resume the consumer %q", p.Name), 0
		}
		return fmt.Sprintf("pause the consumer %q", p.Name), 0
	default:
	}
	return "", 0
}

// listedRanges limits the ranges of positions in the text of an erasure.
const listedRanges = 32

func describeMeter(meters meter.Set, number uint32) string {
	if m := meters.Numbered(number); m != nil {
		return fmt.Sprintf("the meter %q", m.Name)
	}
	return "a meter" // it was created after the state that is known here
}

// describeChange leaves out the conditions themselves, which may name a customer.
func describeChange(c oncelog.MeterChange, meter string) string {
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
		parts = append(parts, fmt.Sprintf("change %s (%s) before you copy the events that followed", meter, strings.Join(fields, ", ")))
		meter = "it"
	}
	switch {
	case c.Protected == nil:
	case *c.Protected:
		parts = append(parts, "protect "+meter)
	default:
		parts = append(parts, "stop protecting "+meter)
	}
	return strings.Join(parts, ", and ")
}

func describeErasure(e ErasurePlan) (text string, position uint64) {
	var parts []string
	if n := len(e.Events); n > 0 {
		position = e.Events[n-1].ID
		switch ranges := rangesOf(e.Events, listedRanges+1); {
		case n == 1:
			parts = append(parts, fmt.Sprintf("the event at position %d", position))
		case len(ranges) <= listedRanges:
			parts = append(parts, "the events at positions "+strings.Join(ranges, ", "))
		default:
			parts = append(parts, fmt.Sprintf("%d of the events at positions %d-%d", n, e.Events[0].ID, position))
		}
	}
	if e.Expired {
		parts = append(parts, "the remains of expired events")
	}
	if len(parts) == 0 {
		return "", 0
	}
	return "erase " + strings.Join(parts, ", and "), position
}

// rangesOf returns the first ranges of positions of sorted events, such as "3" and "5-9".
func rangesOf(events []store.ErasedEvent, most int) (ranges []string) {
	for len(events) > 0 && len(ranges) < most {
		n := 1
		for n < len(events) && events[n].ID == events[n-1].ID+1 {
			n++
		}
		text := fmt.Sprint(events[0].ID)
		if n > 1 {
			text += fmt.Sprint("-", events[n-1].ID)
		}
		ranges = append(ranges, text)
		events = events[n:]
	}
	return ranges
}

func describeRule(r oncelog.RetentionRule) string {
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
		return "remove " + rule
	}
	return "set " + rule + " to " + strings.Join(limits, ", ")
}

// manualChanges lists the manual changes of a log and its ancestors, oldest first. It's never
// modified. The store has it as JSON.
type manualChanges []ManualChange

const (
	metaManualChanges = store.Skipped + "manual-changes"
	// maxManualChanges limits the list. Its first changes then say that there were more.
	maxManualChanges = 100
	unlistedChanges  = "check this and earlier changes in your own records: there were too many to list"
)

// with appends a change.
func (all manualChanges) with(c ManualChange) manualChanges {
	all = append(slices.Clone(all), c)
	if len(all) <= maxManualChanges {
		return all
	}
	// Merge the two oldest changes of one log. Each log keeps its last index, which tells a related
	// log how many of its changes this one has.
	for i := 1; i < len(all); i++ {
		if all[i].Log == all[i-1].Log {
			all[i].Text, all[i].Position = unlistedChanges, 0
			return slices.Delete(all, i-1, i)
		}
	}
	return all[1:]
}

// noteManualChanges lists the manual changes among operations that have just been applied. meters
// are the meters before these operations.
func (m *machine) noteManualChanges(operations []Operation, meters meter.Set) {
	noted, last := false, ""
	for i := range operations {
		// One request to forget rows can take many operations.
		if text, position := operations[i].describe(meters); text != "" && text != last {
			at := time.Unix(0, m.clock).UTC().Truncate(time.Second)
			m.manual = m.manual.with(ManualChange{
				Log: m.cluster, Index: m.index, At: at, Text: text, Position: position,
			})
			noted, last = true, text
		}
	}
	if noted {
		data, _ := json.Marshal(m.manual) // only fails for a year after 9999, and the clock ends in 2262
		m.change(metaManualChanges, data)
	}
}

func decodeManualChanges(data []byte) (all manualChanges, err error) {
	err = json.Unmarshal(data, &all)
	return all, err
}

// ManualChanges returns the last manual changes of this log and its ancestors, oldest first. The
// caller must not modify them.
func (f *FSM) ManualChanges() []ManualChange { return f.shown.Load().manual }

// ManualChangesIn returns the texts of the manual changes that an entry asks for, without applying it. For a run
// of entries, [FSM.LeftOut] knows more.
func (f *FSM) ManualChangesIn(entry *raft.Log) (texts []string) {
	if entry.Type != raft.LogCommand {
		return nil
	}
	c, err := Decode(entry.Data)
	if err != nil {
		return []string{"check your own records: this version can't read the entry"}
	}
	for _, b := range c.Batches {
		for i := range b.Operations {
			if text, _ := b.Operations[i].describe(f.shown.Load().meters); text != "" {
				texts = append(texts, text)
			}
		}
	}
	return slices.Compact(texts)
}
