package refund

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/english"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// selectEvents returns the selected events, unless the selection looks like a mistake.
func (o *command) selectEvents(ctx context.Context) (events []*event, err error) {
	c, told := o.console, time.Now()
	selected := o.log.Events(o.StartWarning(ctx, c), cli.WhatIsLeft(o.Query), oncelog.Linearizable)
	for r, err := range o.WhileSearching(c, selected) {
		if err != nil {
			return nil, o.Explain(err)
		}
		// Without the copies, the keys would keep the decoder's buffers alive, with all payloads.
		key := oncelog.Key{Topic: strings.Clone(r.Topic), EventID: strings.Clone(r.EventID)}
		events = append(events, &event{Key: key, id: r.ID, timestamp: r.Timestamp.UnixNano()})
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
		return events, o.checkRemoved(ctx)
	case len(events) == 0:
		return o.findRefunded(ctx)
	}
	return events, nil
}

// checkRemoved returns an error if retention has removed events of the selected range, whose charges would stay unrefunded.
// Call it after the events are read, so that it covers the removals in the meantime.
func (o *command) checkRemoved(ctx context.Context) error {
	// With a position in After or Whole, the list itself has failed at any gap.
	if q := &o.Query; q.Partial || q.After > 0 || q.Whole > 0 {
		return nil
	}
	ctx = client.OnWarning(ctx, func(oncelog.Warning) {
		o.warn("retention may have removed some of these charges, if they were dated after their arrival; those stay unrefunded")
	})
	if err := o.log.CheckRemoved(ctx, o.Query, oncelog.Linearizable); err != nil {
		return fmt.Errorf("nothing was refunded: %w", err)
	}
	return nil
}

// findRefunded is for an --event-id that selects nothing. It returns the events with that key that are gone, but
// already refunded, or else an error.
func (o *command) findRefunded(ctx context.Context) (events []*event, _ error) {
	topics, err := o.selectedTopics(ctx)
	if err != nil {
		return nil, err
	}
	// If the log still has such an event, another flag has excluded it.
	isExcluded := make(map[string]bool)
	byKey := oncelog.Query{Topics: o.Query.Topics, Allowed: o.Query.Allowed, EventID: o.Query.EventID}
	for r, err := range o.log.Events(ctx, byKey, oncelog.Linearizable) {
		if err != nil {
			return nil, err
		}
		isExcluded[r.Topic] = true
	}
	missing := fmt.Sprintf("nothing was refunded, because no selected event has the event_id %q", o.Query.EventID)
	for _, topic := range topics {
		if isExcluded[topic] {
			continue
		}
		key := oncelog.Key{Topic: topic, EventID: o.Query.EventID}
		switch receipt, err := send(ctx, o, o.log.Refund, oncelog.Refund{Key: key, To: o.to, DryRun: true}); {
		case errors.Is(err, oncelog.ErrTrimmed), errors.Is(err, oncelog.ErrErased), err != nil && !oncelog.ConcernsOneRefund(err):
			return nil, fmt.Errorf("%s: %w", missing, err)
		case len(receipt.Warnings) > 0:
			return nil, fmt.Errorf("%s; it may already be refunded, but %s", missing, receipt.Warnings[0])
		case receipt.Status == oncelog.Duplicate:
			events = append(events, &event{Key: key})
		}
	}
	if len(events) == 0 {
		return nil, errors.New(missing)
	}
	return events, nil
}

// selectedTopics returns the names of the topics that the flags select, except that of the refunds.
func (o *command) selectedTopics(ctx context.Context) ([]string, error) {
	topics := slices.Clone(o.Query.Topics)
	if len(topics) == 0 {
		all, err := cli.TopicNames(ctx, o.log)
		if err != nil {
			return nil, err
		}
		topics = all
	}
	slices.Sort(topics)
	return slices.DeleteFunc(slices.Compact(topics), func(topic string) bool {
		return topic == o.to || o.Query.Allowed != nil && !o.Query.Allowed.Match(topic)
	}), nil
}

// fieldOf returns the field of a canonical condition, written as the condition that this field is present.
func fieldOf(condition string) string {
	field := query.NamesIn([]string{condition})[0]
	if !strings.HasPrefix(strings.TrimPrefix(condition, "!"), `"`) {
		return field
	}
	quoted, _ := json.Marshal(field) // A string always has an encoding.
	return string(quoted)
}

// checkField returns an error if no selected event has the field of a condition. With a typo, staus!=200 would select all.
// A node's warning isn't enough, because it comes from a sample.
func (o *command) checkField(ctx context.Context, condition string, selected []*event) error {
	field, wantsAbsence := fieldOf(condition), strings.HasPrefix(condition, "!")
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

// checkTopics returns an error if a condition such as status!=200 selects charges in a topic where no event has its field,
// because it then selects all of them. The events of another topic hide that from checkField.
func (o *command) checkTopics(ctx context.Context, events []*event) error {
	topics := make(map[string]bool)
	for _, e := range events {
		if e.state == refundable {
			topics[e.Topic] = true
		}
	}
	for _, condition := range query.Canonical(o.Query.Where) {
		if !isNegatedComparison(condition) {
			continue
		}
		field := fieldOf(condition)
		for _, topic := range slices.Sorted(maps.Keys(topics)) {
			q := oncelog.Query{Topics: []string{topic}, Where: []string{field}, Order: oncelog.ByIDDescending, Limit: 1}
			hasField, err := o.matchesAny(ctx, q)
			if err != nil {
				return err
			}
			if !hasField {
				return cli.Usagef("nothing was refunded, because no event in the topic %q has the field %s, so --where %q "+
					"selects all of them; leave out that topic, or refund it separately", topic, field, condition)
			}
		}
	}
	return nil
}

// isNegatedComparison reports whether an event without a condition's field meets it, although it doesn't ask for that.
func isNegatedComparison(condition string) bool {
	filter, err := query.NewFilter([]string{condition}, nil)
	return err == nil && !strings.HasPrefix(condition, "!") && filter.Match(&query.Event{Payload: []byte("{}")})
}

func (o *command) matchesAny(ctx context.Context, q oncelog.Query) (bool, error) {
	for _, err := range o.WhileSearching(o.console, o.log.Events(ctx, cli.WhatIsLeft(q), oncelog.Linearizable)) {
		return err == nil, err
	}
	return false, nil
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
