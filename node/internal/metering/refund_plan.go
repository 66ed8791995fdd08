package metering

import (
	"bytes"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// This file decides which event refunds another one, without any I/O. refund.go gathers the facts.
//
// The rule: each sum of a meter with the refund's topic loses exactly what the original has added to it, in the same row.

// effect is what an event adds to the sums of one meter.
type effect struct {
	meter *meter.State
	// window and group identify the row.
	window int64
	group  query.Group
	// sums is nil if the meter doesn't count the event. Otherwise, it begins with the meter's own sum, if it has one.
	sums []query.Amount
	// isForgotten means that a plain meter has counted the event, but no longer has its row.
	isForgotten bool
}

// effects has an event's effect on each meter that sums the refund's topic.
type effects []effect

// nextPosition stands for the position of an event that isn't stored yet.
const nextPosition = math.MaxUint64

// effectOn reads an event with the revision of its position. An event in an expired window has no effect.
func effectOn(m *meter.State, r *oncelog.Record) effect {
	plan := m.PlanFor(r.Topic, r.ID)
	if plan == nil {
		return effect{meter: m}
	}
	reading, sums := plan.ReadSums(viewOf(r))
	if m.Retention.HasExpired(reading.Window) {
		return effect{meter: m}
	}
	return effect{meter: m, window: reading.Window, group: reading.Group, sums: sums}
}

func effectsOn(meters []*meter.State, r *oncelog.Record) (all effects) {
	for _, m := range meters {
		all = append(all, effectOn(m, r))
	}
	return all
}

func viewOf(r *oncelog.Record) *query.Event {
	return &query.Event{
		ID: r.ID, Timestamp: r.Timestamp.UnixNano(), Payload: r.Payload,
		Topic: []byte(r.Topic), EventID: []byte(r.EventID), Source: []byte(r.Source),
	}
}

func (e effect) raises() bool {
	return slices.ContainsFunc(e.sums, func(a query.Amount) bool { return a.Exceeds(query.Amount{}) })
}

func (e effect) lowers() bool { return slices.ContainsFunc(e.sums, query.Amount{}.Exceeds) }

func (e effect) isZero() bool { return !e.raises() && !e.lowers() }

// undoes reports whether the two effects together change no sum.
func (e effect) undoes(charge effect) bool {
	isSameRow := e.sums != nil && e.window == charge.window && bytes.Equal(e.group, charge.group)
	switch {
	case charge.isForgotten && isSameRow:
		return false // The row would be back, and the next refund would take from it what it no longer has.
	case charge.isZero():
		return e.isZero()
	}
	return isSameRow && slices.EqualFunc(e.sums, charge.sums, func(a, b query.Amount) bool { return a.Plus(b).IsZero() })
}

// checkCharge returns an error unless these are the effects of a charge. A charge may lower a sum such as a margin, but
// never a balance's: its refund would take the customer's money.
func (all effects) checkCharge(to string, stillCharged []string) error {
	raises := slices.ContainsFunc(all, effect.raises)
	for _, e := range all {
		if e.lowers() && (!raises || e.meter.IsBalance()) {
			return fmt.Errorf("%w in the meter %s, so a refund would charge it; publish a new charge instead",
				oncelog.ErrNegativeCharge, e.meter.Name)
		}
	}
	if !raises {
		return noCharge(to, stillCharged)
	}
	return nil
}

// noCharge returns the error for an event that only balances without the refund's topic may have charged for.
func noCharge(to string, stillCharged []string) error {
	if len(stillCharged) == 0 {
		return fmt.Errorf("%w: it's in no sum of a meter with the topic %q", oncelog.ErrNoCharge, to)
	}
	var clauses []string
	for _, name := range stillCharged {
		clauses = append(clauses, "the balance "+name+" has counted it")
	}
	return fmt.Errorf(`%w in a meter with the topic %q, but %s; add that topic with "oncelog meter change", `+
		`or name another one with "to"`, oncelog.ErrNoCharge, to, strings.Join(clauses, ", and "))
}

// losses returns [oncelog.RefundReceipt.Amounts] for the effects of a refund.
func (all effects) losses() map[string]string {
	amounts := make(map[string]string)
	for _, e := range all {
		if e.meter.Sum != "" && e.sums != nil && !e.sums[0].IsZero() {
			amounts[e.meter.Name] = query.Amount{}.Minus(e.sums[0]).String()
		}
	}
	return amounts
}

// refundID returns the event_id that a node gives an event's refund.
func refundID(original oncelog.Key) string { return oncelog.RefundIDs(original)[0] }

// planRefund returns the event that undoes an original's effects. If it finds none, obstacle is an effect that remains.
func planRefund(original *oncelog.Record, charge effects, to string) (refund oncelog.Record, obstacle *effect) {
	reversal := query.Reversal{Original: viewOf(original)}
	for _, e := range charge {
		if e.sums != nil {
			reversal.Reverse(e.meter.Plan, e.meter.Where, e.sums)
		}
	}
	refund = oncelog.Record{ID: nextPosition, Event: oncelog.Event{
		Topic: to, EventID: refundID(original.Key()), Timestamp: original.Timestamp, Source: original.Source,
		Payload: reversal.Payload(),
	}}
	// A meter that wasn't charged may read the same amount. Whatever has excluded the original can exclude the refund too.
	for _, e := range charge {
		if e.isZero() && !effectOn(e.meter, &refund).isZero() {
			reversal.Exclude(e.meter.Where)
			refund.Payload = reversal.Payload()
		}
	}
	// Only this check decides. It uses the code that will count the refund.
	for _, e := range charge {
		if !effectOn(e.meter, &refund).undoes(e) {
			return refund, &e
		}
	}
	return refund, nil
}

// whyNotUndone describes the obstacle that planRefund has returned, and the remedy.
func whyNotUndone(charge *effect, refund *oncelog.Record) error {
	text := describeObstacle(charge, refund)
	// The condition wouldn't help with a balance that has the charge, because no refund may leave that out.
	if charge.meter.IsBalance() && !charge.isZero() {
		return cannotRefund("%s", text)
	}
	return cannotRefund(`%s; if that meter doesn't bill this product, add topic!=%s to its conditions with "oncelog meter change"`,
		text, refund.Topic)
}

func describeObstacle(charge *effect, refund *oncelog.Record) string {
	const byHand = "correct the charge with an event of your own, or with a grant"
	name := charge.meter.Name
	switch got := effectOn(charge.meter, refund); {
	case charge.isForgotten:
		return fmt.Sprintf("the meter %s has forgotten this charge, but would count its refund; %s", name, byHand)
	case charge.isZero():
		return fmt.Sprintf("the meter %s doesn't have this charge, but would count its refund in %q; "+
			"give each product's refunds a separate topic, or grant credit", name, refund.Topic)
	case got.sums == nil:
		return fmt.Sprintf("the refund wouldn't meet the conditions of the meter %s; change them, or %s", name, byHand)
	case !bytes.Equal(got.group, charge.group):
		return fmt.Sprintf("the meter %s would count the refund in another group than the charge; %s", name, byHand)
	}
	return fmt.Sprintf("the meter %s would lose another amount than it has charged; "+
		"give it the aliases that it had then, or %s", name, byHand)
}

func cannotRefund(format string, args ...any) error {
	return &oncelog.ValidationError{What: "refund", Fields: []oncelog.FieldError{{Detail: fmt.Sprintf(format, args...)}}}
}
