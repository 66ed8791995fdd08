package metering

import (
	"context"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/meter"
)

// refundKey matches each of the [oncelog.RefundIDs].
var refundKey = regexp.MustCompile(`^[0-9a-f]{64}$|^/refund/|/cancel$`)

// checkRefunds rejects a new meter that would count one of the newest refunds, but not its charge. That happens because a
// refund only has the fields that the meters needed at the time: without a status, it meets status!=500.
func (s *Service) checkRefunds(ctx context.Context, planned *meter.Meter) ([]oncelog.Warning, error) {
	if planned.IsBalance() && planned.After == nil || planned.Sum == "" && len(planned.Also.Sum) == 0 {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, trialTime)
	defer cancel()
	m := &meter.State{Meter: planned}
	m.Retention = planned.FirstRetention
	var p preview
	refunds := make(map[int64]map[string]uint64) // by timestamp and event_id
	countsCharges := m.IsBalance()
	for r := range s.newest(ctx, &p, m.Topics) {
		e, at := plannedEffect(m, r), r.Timestamp.UnixNano()
		countsCharges = countsCharges || e.raises() && !oncelog.IsRefundTopic(r.Topic) // A refund can be taken back.
		if !e.lowers() || !refundKey.MatchString(r.EventID) {
			continue
		}
		if refunds[at] == nil {
			refunds[at] = make(map[string]uint64)
		}
		refunds[at][r.EventID] = r.ID
	}
	for _, at := range slices.Backward(slices.Sorted(maps.Keys(refunds))) {
		refund, charge, err := s.findUncounted(ctx, m, time.Unix(0, at), refunds[at])
		pair := fmt.Sprintf("the meter would count the refund in event %d, but not its charge (event %d)", refund, charge)
		switch {
		case err != nil:
			p.warn("topics", "the node couldn't check that the meter counts the charge of each recent refund (%v)", err)
		case charge == 0:
			continue
		case countsCharges:
			return nil, meter.Invalid("topics", "", "would make the sum too low: "+pair+"; leave out the topic of refunds, "+
				`or start a balance after the refunds with "after" (--after), and grant the opening amounts`)
		case len(s.Store.TopicNames(m.Topics, 2)) > 1: // Otherwise, it's clearly a report of refunds.
			p.warn("topics", "%s; unless it should only add up refunds, leave out their topic", pair)
		}
		break
	}
	return p.Warnings, nil
}

// findUncounted returns the positions of a refund and of its charge, which a meter doesn't count, or else zeros. A refund has
// its charge's timestamp, but so may all charges of a day. It removes the refunds whose charges count.
func (s *Service) findUncounted(ctx context.Context, m *meter.State, at time.Time, refunds map[string]uint64) (refund, charge uint64, _ error) {
	uncounted := make(map[string]uint64)
	for r, err := range s.Runner.Events(ctx, oncelog.Query{Since: at, Until: at.Add(time.Nanosecond)}) {
		if err != nil {
			return 0, 0, err
		}
		ids := oncelog.RefundIDs(r.Key())
		if !m.Topics.Match(r.Topic) {
			ids = ids[:1] // The others may belong to another topic's event.
		}
		for _, id := range ids {
			if refunds[id] != 0 && plannedEffect(m, &r).sums == nil {
				uncounted[id] = r.ID
			} else {
				delete(refunds, id)
			}
		}
	}
	for _, id := range slices.Sorted(maps.Keys(refunds)) {
		if uncounted[id] != 0 {
			return refunds[id], uncounted[id], nil
		}
	}
	return 0, 0, nil
}

// plannedEffect is [effectOn] for a meter that doesn't exist yet.
func plannedEffect(m *meter.State, r *oncelog.Record) effect {
	if m.After != nil && r.ID <= *m.After {
		return effect{meter: m}
	}
	return effectOn(m, r)
}
