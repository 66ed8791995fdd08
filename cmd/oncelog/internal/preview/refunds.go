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
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/raftfsm/meter"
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

// doubtRefunds warns if a new meter counts one of the newest refunds, but not its charge. That happens because a refund only has
// the fields that the meters needed at the time: without a status, it meets status!=500. An error only costs the warning.
func doubtRefunds(ctx context.Context, log *client.Client, m *oncelog.Meter) []oncelog.Warning {
	// A meter with one topic either has no refunds, or is meant to count nothing else.
	hasOneTopic := len(m.Topics) == 1 && !strings.HasSuffix(m.Topics[0], "*")
	countsEarlierEvents := !m.IsBalance() || m.After != nil
	if hasOneTopic || !countsEarlierEvents || m.Sum == "" && len(m.Also.Sum) == 0 {
		return nil
	}
	compiled, err := compile(m)
	if err != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, cli.MaxCounting)
	defer cancel()
	for _, refunds := range newestNegatives(ctx, log, compiled) {
		if refund, charge := findUncounted(ctx, log, compiled, refunds); charge != 0 {
			return []oncelog.Warning{{Parameter: "topics", Value: refund.Topic, Detail: fmt.Sprintf(
				"the meter counts the refund in event %d, but not its charge (event %d), so its sum is too low; "+
					`create it so that it counts both, and add any conditions afterwards with "oncelog meter change"`, refund.ID, charge)}}
		}
	}
	return nil
}

// newestNegatives returns those of each topic's newest events that lower a meter's sums, grouped by their timestamps.
func newestNegatives(ctx context.Context, log *client.Client, m *meter.Meter) (groups [][]oncelog.Record) {
	// Each group costs a request.
	const sample = 200
	topics, _ := log.Topics(ctx)
	topics = slices.DeleteFunc(topics, func(t oncelog.TopicStats) bool { return !m.Topics.Match(t.Topic) })
	places := make(map[int64]int)
	for _, t := range topics[:min(len(topics), maxTopics)] {
		q := oncelog.Query{Topics: []string{t.Topic}, Order: oncelog.ByIDDescending, Limit: sample}
		for r, err := range log.Events(ctx, q, oncelog.Linearizable) {
			if err != nil || !slices.ContainsFunc(sumsOf(m, &r), query.Amount{}.Exceeds) {
				continue
			}
			at := r.Timestamp.UnixNano()
			if _, isKnown := places[at]; !isKnown {
				places[at] = len(groups)
				groups = append(groups, nil)
			}
			groups[places[at]] = append(groups[places[at]], r)
		}
	}
	return groups[:min(len(groups), sample)]
}

// findUncounted returns one of some refunds with the same timestamp whose charge a meter doesn't count, and the position of
// that charge. The position is 0 if there is no such refund.
func findUncounted(
	ctx context.Context, log *client.Client, m *meter.Meter, refunds []oncelog.Record,
) (refund oncelog.Record, charge uint64) {
	for r, err := range PossibleCharges(ctx, log, refunds, m.By) {
		if err != nil || sumsOf(m, &r) != nil {
			continue
		}
		ids := RefundIDs(r.Key())
		// Only the first of these names the charge's topic. The others may belong to another topic's event.
		if !m.Topics.Match(r.Topic) {
			ids = ids[:1]
		}
		if i := slices.IndexFunc(refunds, func(refund oncelog.Record) bool { return slices.Contains(ids, refund.EventID) }); i >= 0 {
			return refunds[i], r.ID
		}
	}
	return refund, 0
}

// sumsOf returns what an event adds to each sum of a new meter, or nil if the meter doesn't count it.
func sumsOf(m *meter.Meter, r *oncelog.Record) []query.Amount {
	if !m.Topics.Match(r.Topic) || m.After != nil && r.ID <= *m.After {
		return nil
	}
	_, sums := m.Plan.ReadSums(ViewOf(r))
	return sums
}

// ViewOf returns an event in the form that meters and conditions read.
func ViewOf(r *oncelog.Record) *query.Event {
	return &query.Event{
		ID: r.ID, Timestamp: r.Timestamp.UnixNano(), Payload: r.Payload,
		Topic: []byte(r.Topic), EventID: []byte(r.EventID), Source: []byte(r.Source),
	}
}
