package refund

import (
	"context"
	"encoding/json"
	"iter"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// chargeNamedBy returns the event_id of the charge that a refund's event_id contains, or "".
func chargeNamedBy(refundID string) string {
	if id, ok := strings.CutPrefix(refundID, "/refund/"); ok {
		return id
	}
	if id, ok := strings.CutSuffix(refundID, "/cancel"); ok {
		return id
	}
	return ""
}

// possibleCharges yields the events that some refunds with the same timestamp may belong to, some of them twice. A refund has
// the timestamp of its charge, but so may all charges of a day. So it first looks at the events with the refunds' fields in by.
func possibleCharges(ctx context.Context, log *client.Client, refunds []oncelog.Record, by []string) iter.Seq2[oncelog.Record, error] {
	at := refunds[0].Timestamp
	return func(yield func(oncelog.Record, error) bool) {
		missing := make(map[string]bool)
		for _, r := range refunds {
			if id := chargeNamedBy(r.EventID); id != "" {
				missing[id] = true
			}
		}
		q := oncelog.Query{Since: at, Until: at.Add(time.Nanosecond), Where: commonConditions(refunds, by), Partial: true}
		for r, err := range log.Events(ctx, q, oncelog.Linearizable) {
			delete(missing, r.EventID)
			if !yield(r, err) || err != nil {
				return
			}
		}
		// A person may have written a refund that names its charge, but has other fields.
		if len(missing) > 0 && q.Where != nil {
			q.Where = nil
			log.Events(ctx, q, oncelog.Linearizable)(yield)
		}
	}
}

// commonConditions returns a condition for each field of by whose text is the same in all refunds.
func commonConditions(refunds []oncelog.Record, by []string) (where []string) {
	for _, field := range by[:min(len(by), oncelog.MaxGroupFields)] {
		// A node's refund copies its fields from the charge, except for the negative amounts.
		if text := commonText(refunds, field); text != "" && text[0] != '-' {
			where = append(where, quoted(field)+"="+quoted(text))
		}
	}
	return where
}

// commonText returns the text that the payloads of all events have in a field, or "" if there is none that fits into a group.
func commonText(events []oncelog.Record, field string) (common string) {
	fields, err := query.NewFields(field)
	if err != nil {
		return ""
	}
	for i := range events {
		fields.Load(&query.Event{Payload: events[i].Payload})
		text, _ := fields.Text(0)
		if len(text) > oncelog.MaxGroupBytes || i > 0 && string(text) != common {
			return ""
		}
		common = string(text)
	}
	return common
}

// quoted returns one side of a condition, which then means exactly this text.
func quoted(text string) string {
	encoded, _ := json.Marshal(text) // A string always has an encoding.
	return string(encoded)
}

// viewOf returns an event in the form that meters and conditions read.
func viewOf(r *oncelog.Record) *query.Event {
	return &query.Event{
		ID: r.ID, Timestamp: r.Timestamp.UnixNano(), Payload: r.Payload,
		Topic: []byte(r.Topic), EventID: []byte(r.EventID), Source: []byte(r.Source),
	}
}
