package refund

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/httpapi/english"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// selectEvents returns the selected events, unless the selection looks like a mistake.
func (o *command) selectEvents(ctx context.Context) (events []*event, err error) {
	c, told := o.console, time.Now()
	for r, err := range o.WhileSearching(c, o.log.Events(o.StartWarning(ctx, c), o.Query, oncelog.Linearizable)) {
		if err != nil {
			return nil, err
		}
		// Without the copies, the keys would keep the decoder's buffers alive, with all payloads.
		events = append(events, &event{id: r.ID, Key: oncelog.Key{Topic: strings.Clone(r.Topic), EventID: strings.Clone(r.EventID)}})
		if time.Since(told) >= cli.ProgressInterval {
			told = time.Now()
			c.Say("found %s up to position %s", english.Count(len(events), "event"), console.Number(r.ID))
		}
	}
	for _, condition := range query.Canonical(o.Query.Where) {
		if err := o.checkField(ctx, condition, events); err != nil {
			return nil, err
		}
	}
	if o.IsDoubtful() {
		return nil, cli.Usagef("nothing was refunded, because the selection may not mean what you think; correct it, " +
			"or select the charges in another way")
	}
	switch {
	case o.Query.EventID == "":
		return events, o.warnOfRemoved(ctx)
	case len(events) == 0:
		return nil, fmt.Errorf("nothing was refunded, because no selected event has the event_id %q; "+
			"if it was removed or erased, grant credit instead", o.Query.EventID)
	}
	return events, nil
}

// checkField returns an error if no selected event has the field of a condition. With a typo, staus!=200 would select all.
// A node's warning isn't enough, because it comes from a sample.
func (o *command) checkField(ctx context.Context, condition string, selected []*event) error {
	positive, wantsAbsence := strings.CutPrefix(condition, "!")
	field := query.NamesIn([]string{condition})[0]
	if strings.HasPrefix(positive, `"`) {
		quoted, _ := json.Marshal(field) // A string always has an encoding.
		field = string(quoted)
	}
	q := o.Query
	q.Limit = 1
	q.Where = []string{field}
	// With !field, or without any match, only the events that the conditions have left out can have the field.
	if !wantsAbsence && len(selected) > 0 {
		q.Where = append(q.Where, o.Query.Where...)
	}
	if hasField, err := o.matchesAny(ctx, q); err != nil || hasField {
		return err
	}
	// A range without events, such as an idle hour, says nothing about the field.
	q.Where = nil
	if hasEvents, err := o.matchesAny(ctx, q); err != nil || !hasEvents {
		return err
	}
	return cli.Usagef("nothing was refunded, because no selected event has the field %s; correct --where %q", field, condition)
}

func (o *command) matchesAny(ctx context.Context, q oncelog.Query) (bool, error) {
	for _, err := range o.WhileSearching(o.console, o.log.Events(ctx, q, oncelog.Linearizable)) {
		return err == nil, err
	}
	return false, nil
}

// warnOfRemoved warns if retention may have removed some of the charges. Only totals have that warning.
func (o *command) warnOfRemoved(ctx context.Context) error {
	q := o.Query
	q.Where = nil
	q.Search = nil
	totals, err := o.log.Aggregate(ctx, oncelog.Aggregation{Query: q}, oncelog.Linearizable)
	if slices.ContainsFunc(totals.Warnings, func(w oncelog.Warning) bool { return w.Code == oncelog.WarnRemoved }) {
		o.Warner.Warn(oncelog.Warning{Detail: "retention may have removed some of these charges; grant credit for those"})
	}
	return err
}

// warnOfOtherBalances names each balance that has a charge's topic, but won't see its refund. The totals would only omit it.
func (o *command) warnOfOtherBalances(ctx context.Context, events []*event) error {
	meters, err := o.log.Meters(ctx, oncelog.Linearizable)
	for _, m := range meters {
		hasTopic := func(e *event) bool { return e.state == refundable && m.Topics.Match(e.Topic) }
		if m.IsBalance() && !m.Topics.Match(o.to) && slices.ContainsFunc(events, hasTopic) {
			o.Warner.Warn(oncelog.Warning{Detail: fmt.Sprintf("the balance %s gives nothing back, because it lacks the topic %q", m.Name, o.to)})
		}
	}
	return err
}

// checkNegatives returns an error if a negative event isn't a known refund. It may correct one of the charges, which a
// refund would then give back a second time.
func (o *command) checkNegatives(ctx context.Context, events []*event) error {
	// The key of an older refund names its original, which needn't be selected.
	var originals []*event
	for _, e := range events {
		id, isOlder := strings.CutPrefix(e.EventID, "/refund/")
		if !isOlder {
			id, isOlder = strings.CutSuffix(e.EventID, "/cancel")
		}
		if e.state == negative && isOlder {
			originals = append(originals, &event{id: e.id, Key: oncelog.Key{Topic: e.Topic, EventID: id}})
		}
	}
	if err := o.askAll(ctx, originals, true); err != nil {
		return err
	}
	isKnown := make(map[uint64]bool)
	for _, e := range slices.Concat(events, originals) {
		isKnown[e.refundID] = true
	}
	for _, e := range events {
		if e.state != negative || isKnown[e.id] {
			continue
		}
		remedy := "leave out both that event and whatever it corrects, as with --where 'event_id!=ID'"
		if e.amounts != (oncelog.MeterTotals{}) { // A node would refund it.
			remedy += "; if it's a charge, refund it first with --event-id"
		}
		return cli.Usagef("nothing was refunded, because event %d (%q) is negative, and may already correct one of these charges; %s",
			e.id, e.EventID, remedy)
	}
	return nil
}
