package store

import (
	"context"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// TryGrants finds out what would happen to a meter's grants if these events were published now. It calls
// reject with the index of each grant that the meter would skip, and changes nothing.
func (s *Store) TryGrants(
	ctx context.Context, m *meter.Meter, events []oncelog.Event, now time.Time, reject func(event int, fault error),
) error {
	gen, err := s.retain()
	if err != nil {
		return err
	}
	defer s.drop(gen)

	// The keys and the balances must come from one commit. Otherwise, the retry of a grant that is just being
	// stored would count twice, or not at all.
	_, err = iterate(gen.db, &pebble.IterOptions{}, func(it *pebble.Iterator) (none struct{}, err error) {
		t := grantTrial{
			meter: m, gauge: m.GrantPlan.NewGauge(), it: it, allowances: allowancesAt(it), now: now,
			balances: make(map[string]*openBalance), counted: make(map[string]bool),
		}
		defer t.allowances.close()
		s.stateMu.RLock()
		t.topic, t.hasTopic = s.topicIDs[m.Grants]
		s.stateMu.RUnlock()
		for i := 0; i < len(events) && t.err == nil; i++ {
			if e := &events[i]; e.Topic == m.Grants && !t.isDuplicate(e) {
				if fault := t.add(e); fault != nil {
					reject(i, fault)
				}
			}
			if ctx.Err() != nil {
				return none, context.Cause(ctx)
			}
		}
		return none, t.err
	})
	return err
}

// grantTrial is a [Store.TryGrants] in progress.
type grantTrial struct {
	meter    *meter.Meter
	gauge    *query.Gauge
	now      time.Time
	topic    uint32
	hasTopic bool

	it         *pebble.Iterator
	allowances allowanceReader
	// err is the first error of reading.
	err error

	// balances has the groups by the keys of their rows. They include the grants whose event_id is in counted.
	balances map[string]*openBalance
	counted  map[string]bool
}

func (t *grantTrial) isDuplicate(e *oncelog.Event) bool {
	var key [dedupKeyLen]byte
	newDedupKey(t.topic, []byte(e.EventID)).put(key[:])
	return t.counted[e.EventID] || t.hasTopic && t.get(key[:]) != nil
}

// add adds a grant to its group, or returns why the meter would skip it.
func (t *grantTrial) add(e *oncelog.Event) (fault error) {
	var event query.Event
	var reading query.Reading
	rawRecord(AppendRecord(nil, e)).view(0, &event)
	g, fault := t.meter.ReadGrant(t.gauge, &event, &reading)
	if fault == nil && !g.IsCredit() { // credit always fits, and no other grant depends on it
		row := meter.AppendKey([]byte{kindRow}, t.meter.Number, reading.Group, 0)
		b := t.balance(row)
		if t.err == nil {
			t.err = t.allowances.fetchForGrant(b, row, &g)
		}
		if t.err == nil {
			fault = b.Grant(g, t.now)
		}
	}
	t.counted[e.EventID] = fault == nil
	return fault
}

func (t *grantTrial) balance(row []byte) *openBalance {
	b := t.balances[string(row)]
	if b == nil {
		b = new(openBalance)
		t.balances[string(row)] = b
		if value := t.get(row); value != nil {
			_, t.err = b.parse(value)
		}
	}
	return b
}

// get returns the value of a key, or nil. It's valid until the next call.
func (t *grantTrial) get(key []byte) (value []byte) {
	switch {
	case t.err != nil:
	case t.it.SeekPrefixGE(key):
		value, t.err = t.it.ValueAndErr()
	default:
		t.err = t.it.Error()
	}
	return value
}
