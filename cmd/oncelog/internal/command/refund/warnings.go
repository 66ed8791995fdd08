package refund

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// This file looks for what the nodes can't see: refunds with unknown keys.

// warn doesn't use the selection's Warner, which only prints one warning for each flag.
func (o *command) warn(format string, args ...any) {
	o.console.Say("%s", o.console.Wrap("warning: "+fmt.Sprintf(format, args...)))
}

// checkManualRefunds lists the events that look like the refund of a selected charge, but whose keys a node doesn't recognize.
// If there are any, it returns an error, unless the charge is named with --event-id.
func (o *command) checkManualRefunds(ctx context.Context, events []*event) error {
	meters, err := o.log.Meters(ctx, oncelog.Linearizable)
	if err != nil {
		return err
	}
	charges := make(map[int64][]*event) // by timestamp
	for _, e := range events {
		if e.state == refundable {
			charges[e.timestamp] = append(charges[e.timestamp], e)
		}
	}
	refunds, err := o.otherRefunds(ctx, events, charges)
	if err != nil {
		return err
	}
	found, report := 0, cli.ReportLongSteps(o.console)
	for i, at := range slices.Sorted(maps.Keys(refunds)) {
		report("looking for manual refunds", uint64(i), uint64(len(refunds)))
		suspects, err := o.findManualRefunds(ctx, refunds[at], charges[at], meters)
		if err != nil {
			return err
		}
		for _, s := range suspects {
			found++
			if found <= cli.Screenful {
				o.warn("event %d (%q) may already refund %s, whose timestamp and group it has", s.refund.ID, s.refund.EventID, s.charges)
			}
		}
	}
	if found > cli.Screenful {
		o.warn("the topic %q has %s more such events", o.to, console.Number(found-cli.Screenful))
	}
	if found == 0 || o.Query.EventID != "" {
		return nil
	}
	return cli.Usagef("nothing was refunded, because a charge may be paid back twice; " +
		"leave out each charge that was refunded by hand with --where 'event_id!=ID', or refund it with --event-id")
}

// otherRefunds returns the events in the refunds' topic that have the timestamp of a charge, by that timestamp. It leaves out
// the refunds of the selected events.
func (o *command) otherRefunds(ctx context.Context, events []*event, charges map[int64][]*event) (map[int64][]oncelog.Record, error) {
	refunds := make(map[int64][]oncelog.Record)
	if len(charges) == 0 {
		return refunds, nil
	}
	isKnown := make(map[uint64]bool)
	for _, e := range events {
		isKnown[e.refundID] = true
	}
	all := slices.Sorted(maps.Keys(charges))
	q := oncelog.Query{Topics: []string{o.to}, Since: time.Unix(0, all[0]), Until: time.Unix(0, all[len(all)-1]+1)}
	q.Partial = true
	for r, err := range o.log.Events(ctx, q, oncelog.Linearizable) {
		if err != nil {
			return nil, err
		}
		if at := r.Timestamp.UnixNano(); charges[at] != nil && !isKnown[r.ID] {
			refunds[at] = append(refunds[at], r)
		}
	}
	return refunds, nil
}

// suspect is an event that may refund a charge.
type suspect struct {
	refund  oncelog.Record
	charges *peers
}

// peers has the charges with one timestamp and group.
type peers struct {
	selected []*event
	// leftOut is how many of them the user has left out by name.
	leftOut int
}

// String names the selected charges. Nothing shows which of them a manual refund is for.
func (p *peers) String() string {
	if len(p.selected) == 1 {
		return fmt.Sprintf("event %d (%q)", p.selected[0].id, p.selected[0].EventID)
	}
	return fmt.Sprintf("one of %s charges from event %d to event %d",
		console.Number(len(p.selected)), p.selected[0].id, p.selected[len(p.selected)-1].id)
}

// findManualRefunds returns those of some refunds that have the group of a charge. All must have the same timestamp.
func (o *command) findManualRefunds(
	ctx context.Context, refunds []oncelog.Record, charges []*event, meters []oncelog.MeterStatus,
) (all []suspect, _ error) {
	groups := newGrouping(meters, charges)
	chargeIn, err := o.chargesByGroup(ctx, charges, groups)
	if err != nil {
		return nil, err
	}
	for _, r := range refunds {
		own := groups.of(&r)
		if i := slices.IndexFunc(own, func(g group) bool { return chargeIn[g] != nil && chargeIn[g].selected != nil }); i >= 0 {
			all = append(all, suspect{r, chargeIn[own[i]]})
		}
	}
	if len(all) == 0 {
		return nil, nil
	}
	all, err = o.withoutKnownRefunds(ctx, all, groups)
	// Each charge that was left out by name accounts for one manual refund, so the group's other charges can be refunded.
	var unexplained []suspect
	for _, s := range all {
		s.charges.leftOut--
		if s.charges.leftOut < 0 {
			unexplained = append(unexplained, s)
		}
	}
	return unexplained, err
}

// chargesByGroup returns the peers in each group that some charges with the same timestamp have. It reads them
// again, because their payloads aren't kept.
func (o *command) chargesByGroup(ctx context.Context, charges []*event, groups grouping) (map[group]*peers, error) {
	selected := make(map[uint64]*event)
	for _, e := range charges {
		selected[e.id] = e
	}
	q := o.Query
	q.Since = time.Unix(0, charges[0].timestamp)
	q.Until = q.Since.Add(time.Nanosecond)
	q.Partial = true
	chargeIn := make(map[group]*peers)
	for r, err := range o.log.Events(ctx, q, oncelog.Linearizable) {
		if err != nil {
			return nil, err
		}
		for _, g := range groups.of(&r) {
			if chargeIn[g] == nil {
				chargeIn[g] = new(peers)
			}
			if e := selected[r.ID]; e != nil {
				chargeIn[g].selected = append(chargeIn[g].selected, e)
			}
		}
	}
	return chargeIn, o.countLeftOut(ctx, q, groups, chargeIn)
}

// countLeftOut counts the events of a query's topics and times that it leaves out by name, even if its other filters
// exclude them too.
func (o *command) countLeftOut(ctx context.Context, q oncelog.Query, groups grouping, chargeIn map[group]*peers) error {
	named := oncelog.Query{Topics: q.Topics, Allowed: q.Allowed, Since: q.Since, Until: q.Until, Partial: true}
	for _, condition := range query.Canonical(q.Where) {
		if id, ok := strings.CutPrefix(condition, "event_id!="); ok {
			named.Where = append(named.Where, "event_id="+id) // Several values mean "one of these".
		}
	}
	if named.Where == nil {
		return nil
	}
	for r, err := range o.log.Events(ctx, named, oncelog.Linearizable) {
		if err != nil {
			return err
		}
		for _, g := range groups.of(&r) {
			if chargeIn[g] != nil {
				chargeIn[g].leftOut++
			}
		}
	}
	return nil
}

// withoutKnownRefunds leaves out the suspects whose keys show that they refund a charge that isn't selected.
func (o *command) withoutKnownRefunds(ctx context.Context, suspects []suspect, groups grouping) ([]suspect, error) {
	var refunds []oncelog.Record
	isManual := make(map[string]bool)
	for _, s := range suspects {
		refunds = append(refunds, s.refund)
		isManual[s.refund.EventID] = true
	}
	for r, err := range possibleCharges(ctx, o.log, refunds, groups.fields()) {
		if err != nil {
			return nil, err
		}
		for _, id := range oncelog.RefundIDs(r.Key()) {
			delete(isManual, id)
		}
		if len(isManual) == 0 {
			break
		}
	}
	return slices.DeleteFunc(suspects, func(s suspect) bool { return !isManual[s.refund.EventID] }), nil
}

// grouping finds an event's group in each of some meters.
type grouping []meterFields

type meterFields struct {
	*oncelog.Meter
	by *query.Fields
}

// group identifies one of a meter's groups.
type group struct{ meter, texts string }

// newGrouping returns the grouping of the balances that give something back, or else that of the plain meters. A report on all
// customers has only one group, so any refund would seem to belong to any charge.
func newGrouping(meters []oncelog.MeterStatus, charges []*event) grouping {
	var balances, plain grouping
	for _, m := range meters {
		loses := func(e *event) bool { return e.amounts.Of(m.Name) != "" }
		switch by, err := query.NewFields(m.By...); {
		case err != nil || !slices.ContainsFunc(charges, loses):
		case m.IsBalance():
			balances = append(balances, meterFields{&m.Meter, by})
		default:
			plain = append(plain, meterFields{&m.Meter, by})
		}
	}
	if len(balances) > 0 {
		return balances
	}
	return plain
}

// fields returns the fields that the meters group by.
func (g grouping) fields() (names []string) {
	for _, m := range g {
		names = append(names, m.By...)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// of ignores the meters' conditions, which may have changed since the event was counted.
func (g grouping) of(r *oncelog.Record) (groups []group) {
	for _, m := range g {
		if !m.Topics.Match(r.Topic) {
			continue
		}
		m.by.Load(viewOf(r))
		var texts []byte
		for i := range m.By {
			text, isPresent := m.by.Text(i)
			texts = fmt.Appendf(texts, "%t%q", isPresent, text)
		}
		groups = append(groups, group{m.Name, string(texts)})
	}
	return groups
}
