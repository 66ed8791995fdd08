package metering

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/query"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// Refunding examines one refund. It only looks up keys and rows, and stores nothing. The node must have caught up.
type Refunding struct {
	// Refund is valid, and has its To.
	oncelog.Refund
	// NamesTopic means that the caller has chosen To, and so the meters that give something back.
	NamesTopic bool
	Store      *store.Store
	// MayRead returns an error if the caller may not read a meter. No result names such a meter, or depends on its rows or
	// on the keys in its other topics. A meter that loses nothing needn't be readable, unless the refund would bring
	// back a row that it has forgotten.
	MayRead func(*oncelog.Meter) error
	// Original is nil if the event was removed or erased, and WhyGone is then the error for that.
	Original *oncelog.Record
	WhyGone  error
}

// Plan returns the receipt of an earlier refund. If there is none, the status is [oncelog.Refundable], and refund is the
// event to publish.
func (r *Refunding) Plan(ctx context.Context) (receipt oncelog.RefundReceipt, refund oncelog.Event, err error) {
	earlier, err := r.findEarlier(ctx)
	switch {
	case err != nil:
		return receipt, refund, err
	case earlier.Status == oncelog.Duplicate:
		receipt, err = r.Describe(ctx, earlier)
		return receipt, refund, err
	case r.Original == nil:
		return receipt, refund, r.WhyGone
	}
	meters := r.meters()
	if err := r.checkTopics(meters); err != nil {
		return receipt, refund, err
	}
	charge, err := r.counted(meters, r.Original)
	if err != nil {
		return receipt, refund, err
	}
	stillCharged, err := r.stillCharged(ctx)
	if err != nil {
		return receipt, refund, err
	}
	if err := r.checkReach(stillCharged); err != nil {
		return receipt, refund, err
	}
	if err := charge.checkCharge(r.To, stillCharged); err != nil {
		return receipt, refund, err
	}
	planned, obstacle := planRefund(r.Original, charge, r.To)
	if obstacle != nil {
		return receipt, refund, cmp.Or(r.MayRead(&obstacle.meter.Meter.Meter), whyNotUndone(obstacle, &planned))
	}
	receipt = oncelog.RefundReceipt{
		Key: planned.Key(), Status: oncelog.Refundable, Amounts: effectsOn(meters, &planned).losses(), StillCharged: stillCharged,
	}
	return receipt, planned.Event, nil
}

// meters returns the meters that have a sum and the refund's topic, unless they only report.
func (r *Refunding) meters() (summing []*meter.State) {
	all := r.Store.Meters()
	for i := range all {
		if m := &all[i]; m.Topics.Match(r.To) && (m.Sum != "" || len(m.Also.Sum) > 0) && !r.onlyReports(m) {
			summing = append(summing, m)
		}
	}
	return summing
}

// onlyReports reports whether a plain meter counts nothing but refunds, or excludes their topic, which it can't remove.
func (r *Refunding) onlyReports(m *meter.State) bool {
	return !m.IsBalance() && (slices.Equal(m.Topics, []string{r.To}) || slices.Contains(query.Canonical(m.Where), "topic!="+r.To))
}

func (r *Refunding) checkTopics(meters []*meter.State) error {
	if slices.ContainsFunc(r.Store.Meters(), func(m meter.State) bool { return m.Grants == r.To }) {
		return cannotRefund("the topic %q has a balance's grants; refund to one of its topics for usage", r.To)
	}
	if !slices.ContainsFunc(meters, func(m *meter.State) bool { return m.Topics.Match(r.Topic) }) {
		return cannotRefund("no meter with a sum has both of the topics %q and %q; "+
			`give this product's meters a topic for refunds that no other product has, and name it with "to" or --to`, r.Topic, r.To)
	}
	return nil
}

// counted returns the effects of a stored event that the meters' rows still contain.
func (r *Refunding) counted(meters []*meter.State, event *oncelog.Record) (effects, error) {
	all := effectsOn(meters, event)
	for i, e := range all {
		if e.sums == nil {
			continue
		}
		m := e.meter
		err := r.checkRows(m)
		if err != nil && !e.isZero() {
			return nil, err
		}
		// The meter loses nothing. But even if the caller may not read it, a plain meter's forgotten row must not come back.
		if err != nil && (m.IsBalance() || !m.IsReady()) {
			continue
		}
		isCounted, err := r.Store.RowCovers(m.Meter, e.group, e.window, event.ID)
		if err != nil {
			return nil, err
		}
		if !isCounted {
			all[i].sums = nil
			all[i].isForgotten = !m.IsBalance()
		}
	}
	return all, nil
}

// checkRows returns an error unless a meter's rows can tell the caller which events they contain.
func (r *Refunding) checkRows(m *meter.State) error {
	if err := cmp.Or(r.MayRead(&m.Meter.Meter), checkReady(m)); err != nil {
		return err
	}
	if m.IsBalance() && !m.Statements {
		return cannotRefund("the balance %s follows the rules of version 0.5.0, so its charges are unknown; "+
			"grant credit instead, or replace it with a balance that is built from its events", m.Name)
	}
	return nil
}

// findEarlier returns the receipt of a duplicate if the original has a refund, and otherwise the zero receipt.
func (r *Refunding) findEarlier(ctx context.Context) (none oncelog.Receipt, err error) {
	topics, err := r.affectedTopics()
	if err != nil {
		return none, err
	}
	earlier, err := r.findRefund(ctx, r.meters(), topics)
	if err != nil || earlier.Status == oncelog.Duplicate {
		return earlier, err
	}
	o, _, err := r.Store.Lookup(&oncelog.Event{Topic: r.To, EventID: refundID(r.Key)})
	if o.IsRefused() {
		return none, ErrRefundRefused
	}
	return none, err
}

// findRefund is like findEarlier for some topics of these meters. It goes by keys, because they outlive their events.
func (r *Refunding) findRefund(ctx context.Context, meters []*meter.State, topics []string) (none oncelog.Receipt, _ error) {
	ids := oncelog.RefundIDs(r.Key)
	for _, eventID := range ids {
		for _, topic := range topics {
			key := oncelog.Key{Topic: topic, EventID: eventID}
			id, err := r.positionOf(key)
			if err != nil {
				return none, err
			}
			if id == 0 {
				continue
			}
			isOther := false
			if eventID != ids[0] {
				isOther, err = r.isAboutOtherCharge(ctx, meters, key)
			}
			if err != nil || !isOther {
				return oncelog.Receipt{Key: key, Status: oncelog.Duplicate, ID: id}, err
			}
		}
	}
	return none, nil
}

// ErrRefundRefused is the error for a refund whose key has been refused.
var ErrRefundRefused = cannotRefund("an event with the refund's key was refused because of a limit, which is final; " +
	"refund to another topic of the same meters, or grant credit")

// affectedTopics returns the refund's topic, and all topics of the meters to whose sums the original may have added.
func (r *Refunding) affectedTopics() ([]string, error) {
	patterns := oncelog.TopicPatterns{}
	for _, m := range r.meters() {
		if !m.Topics.Match(r.Topic) || r.Original != nil && effectOn(m, r.Original).isZero() {
			continue
		}
		err := r.MayRead(&m.Meter.Meter)
		// Without the original, nothing is stored. But the caller is told to grant credit, so no balance may have a refund.
		if err != nil && r.Original == nil && !m.IsBalance() {
			patterns = append(patterns, r.Topic) // The caller may read this one, and it may have a key such as r1/cancel.
			continue
		}
		if err != nil {
			return nil, err
		}
		patterns = append(patterns, m.Topics...)
	}
	others := slices.DeleteFunc(r.Store.TopicNames(patterns, math.MaxInt), func(topic string) bool { return topic == r.To })
	return append([]string{r.To}, others...), nil
}

// isAboutOtherCharge reports whether a key such as r1/cancel belongs to a charge, which may be free, or to the refund
// of its own topic's r1.
func (r *Refunding) isAboutOtherCharge(ctx context.Context, meters []*meter.State, key oncelog.Key) (bool, error) {
	keys := []oncelog.Key{key}
	if key.Topic != r.Topic && key.Topic != r.To {
		keys = append(keys, oncelog.Key{Topic: key.Topic, EventID: r.EventID})
	}
	for i, key := range keys {
		event, err := r.read(ctx, key)
		if err != nil {
			return false, err
		}
		if event == nil {
			continue
		}
		all := effectsOn(meters, event)
		// An event that no meter has counted may still be a refund, which a rebuilt meter would count.
		isRequest := i == 0 && slices.ContainsFunc(all, func(e effect) bool { return e.sums != nil })
		if (isRequest || slices.ContainsFunc(all, effect.raises)) && !slices.ContainsFunc(all, effect.lowers) {
			return true, nil
		}
	}
	return false, nil
}

// Describe returns the receipt for a refund that this node has applied. It reads the amounts from the stored event, which
// may be someone else's, or may have raced with a change of a meter.
func (r *Refunding) Describe(ctx context.Context, stored oncelog.Receipt) (oncelog.RefundReceipt, error) {
	receipt := oncelog.RefundReceipt{Key: stored.Key, Status: stored.Status, ID: stored.ID}
	// Only a receipt from the leader has Erased, and this node may not have applied that erasure yet.
	receipt.Erased = stored.Erased || stored.Status == oncelog.Duplicate && r.Store.Erased().Has(stored.ID)
	event, err := r.read(ctx, stored.Key)
	if err != nil {
		return receipt, err
	}
	meters := slices.DeleteFunc(r.meters(), func(m *meter.State) bool { return r.MayRead(&m.Meter.Meter) != nil })
	var refund effects
	if event != nil {
		if refund, err = r.counted(meters, event); err != nil {
			return receipt, err
		}
		receipt.Amounts = refund.losses()
	}
	if r.Original == nil {
		return receipt, nil
	}
	charge, err := r.counted(meters, r.Original)
	if err != nil {
		return receipt, err
	}
	if slices.ContainsFunc(charge, effect.raises) {
		receipt.Warnings = r.doubtsAboutKey(stored, event)
	}
	if receipt.Warnings == nil && event != nil {
		receipt.Warnings = r.differences(event, refund, charge)
	}
	receipt.StillCharged, err = r.stillCharged(ctx)
	return receipt, err
}

// doubtsAboutKey warns if a key may not be that of the original's refund. event is nil if it's gone.
func (r *Refunding) doubtsAboutKey(stored oncelog.Receipt, event *oncelog.Record) []oncelog.Warning {
	// A publisher's own correction can overtake its charge, but a refund that was computed from the charge can't.
	mayOvertake := stored.EventID != refundID(r.Key) && event != nil && event.Timestamp.Equal(r.Original.Timestamp)
	switch {
	case stored.ID < r.Original.ID && !mayOvertake:
		return []oncelog.Warning{refundDiffers("the refund (event %d) is older than the charge (event %d), "+
			"whose key may have been reused; if so, grant credit", stored.ID, r.Original.ID)}
	case event == nil && stored.Topic != r.To && stored.EventID == r.EventID+"/cancel": // Only refunds have the other keys.
		return []oncelog.Warning{refundDiffers("event %d (%q) is gone, and may have been a charge instead of the refund; "+
			"if so, grant credit", stored.ID, stored.EventID)}
	}
	return nil
}

// differences has a warning for each meter where a stored refund doesn't undo the original.
func (r *Refunding) differences(event *oncelog.Record, refund, charge effects) (warnings []oncelog.Warning) {
	for i, e := range charge {
		switch {
		case !refund[i].undoes(e):
			warnings = append(warnings, refundDiffers("in the meter %s, the refund (event %d) doesn't match the charge (event %d); "+
				"compare them, and publish the difference", e.meter.Name, event.ID, r.Original.ID))
		case e.meter.IsBalance() && e.raises() && !event.Timestamp.Equal(r.Original.Timestamp):
			warnings = append(warnings, refundDiffers("in the balance %s, the refund (event %d) has another timestamp than the "+
				"charge (event %d); check in the history that it has repaid whatever paid", e.meter.Name, event.ID, r.Original.ID))
		}
	}
	return warnings
}

func refundDiffers(format string, args ...any) oncelog.Warning {
	return oncelog.Warning{Code: oncelog.WarnRefundDiffers, Detail: fmt.Sprintf(format, args...)}
}

// positionOf returns the position at which an event was stored, or 0.
func (r *Refunding) positionOf(key oncelog.Key) (uint64, error) {
	if len(key.EventID) > oncelog.MaxNameBytes {
		return 0, nil
	}
	o, _, err := r.Store.Lookup(&oncelog.Event{Topic: key.Topic, EventID: key.EventID})
	// A key appears a moment before its event can be read, which would then seem to be gone.
	if o.ID > r.Store.LastID() {
		return 0, err
	}
	return o.ID, err
}

// read returns the event with a key, or nil if the log doesn't have it.
func (r *Refunding) read(ctx context.Context, key oncelog.Key) (event *oncelog.Record, _ error) {
	for record, err := range r.Store.Events(ctx, oncelog.Query{Topics: []string{key.Topic}, EventID: key.EventID, Limit: 1}) {
		if err != nil {
			return nil, err
		}
		event = &record
	}
	return event, nil
}
