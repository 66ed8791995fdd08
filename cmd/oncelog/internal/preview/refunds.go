package preview

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// RefundIDs returns each event_id that a node recognizes as the refund of an event. The API promises them.
func RefundIDs(charge oncelog.Key) []string {
	own := fmt.Sprintf("%x", sha256.Sum256([]byte(charge.Topic+"\n"+charge.EventID)))
	return []string{own, "/refund/" + charge.EventID, charge.EventID + "/cancel"}
}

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

// PossibleCharges yields the events that some refunds with the same timestamp may belong to, some of them twice. A refund has
// the timestamp of its charge, but so may all charges of a day. So it first looks at the events with the refunds' fields in by.
func PossibleCharges(ctx context.Context, log *client.Client, refunds []oncelog.Record, by []string) iter.Seq2[oncelog.Record, error] {
	at := refunds[0].Timestamp
	return func(yield func(oncelog.Record, error) bool) {
		missing := make(map[string]bool)
		for _, r := range refunds {
			if id := chargeNamedBy(r.EventID); id != "" {
				missing[id] = true
			}
		}
		q := oncelog.Query{Since: at, Until: at.Add(time.Nanosecond), Where: commonConditions(refunds, by)}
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

// doubtRefunds warns if a new meter may count a stored refund, but not its charge.
func (c *Cluster) doubtRefunds(m *oncelog.Meter) []oncelog.Warning {
	// A meter with one topic either has no refunds, or is meant to count nothing else.
	hasOneTopic := len(m.Topics) == 1 && !strings.HasSuffix(m.Topics[0], "*")
	countsStoredEvents := !m.IsBalance() || m.After != nil
	if hasOneTopic || !countsStoredEvents || m.Sum == "" && len(m.Also.Sum) == 0 {
		return nil
	}
	const risk = "if the stored events include refunds, the meter can count one but not its charge, so its sum can be too low; "
	if topic := c.omittedCharges(m); topic != "" {
		return []oncelog.Warning{{Detail: risk + "in that case, add the topic " + topic}}
	}
	topics := slices.DeleteFunc(slices.Clone(c.Stats.Topics), func(t oncelog.TopicStats) bool { return !m.Topics.Match(t.Topic) })
	if len(topics) < 2 {
		return nil
	}
	if i := slices.IndexFunc(m.Where, func(condition string) bool { return favorsRefunds(m, condition) }); i >= 0 {
		const remedy = `in that case, create it without this condition, and add that afterwards with "oncelog meter change"`
		return []oncelog.Warning{{Parameter: "where", Value: m.Where[i], Detail: risk + remedy}}
	}
	if m.After != nil && *m.After > 0 && slices.ContainsFunc(topics, func(t oncelog.TopicStats) bool { return t.LastID > *m.After }) {
		return []oncelog.Warning{{Parameter: "after", Value: fmt.Sprint(*m.After), Detail: risk + "in that case, choose an earlier position"}}
	}
	return nil
}

// omittedCharges returns a topic whose stored refunds a meter may count without counting that topic, or "". Another meter
// shows which topics share the usual topic for refunds.
func (c *Cluster) omittedCharges(m *oncelog.Meter) string {
	const refunds = "refund"
	if !m.Topics.Match(refunds) || !slices.ContainsFunc(c.Stats.Topics, func(t oncelog.TopicStats) bool { return t.Topic == refunds }) {
		return ""
	}
	for _, other := range c.Meters {
		isOmitted := func(t oncelog.TopicStats) bool { return other.Topics.Match(t.Topic) && !m.Topics.Match(t.Topic) }
		if i := slices.IndexFunc(c.Stats.Topics, isOmitted); i >= 0 && other.Sum == m.Sum && other.Topics.Match(refunds) {
			return c.Stats.Topics[i].Topic
		}
	}
	return ""
}

// favorsRefunds reports whether a refund can meet a condition that its charge doesn't. A refund has the opposite amount, and
// only the fields that the meters needed at the time: without a status, it meets status!=500.
func favorsRefunds(m *oncelog.Meter, condition string) bool {
	filter, err := query.NewFilter([]string{condition}, nil)
	return err == nil && (filter.Match(&query.Event{Payload: []byte("{}")}) || hasField(condition, m.Sum))
}

// ViewOf returns an event in the form that meters and conditions read.
func ViewOf(r *oncelog.Record) *query.Event {
	return &query.Event{
		ID: r.ID, Timestamp: r.Timestamp.UnixNano(), Payload: r.Payload,
		Topic: []byte(r.Topic), EventID: []byte(r.EventID), Source: []byte(r.Source),
	}
}
