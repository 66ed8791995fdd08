package store

import (
	"time"

	"github.com/oncelog/oncelog/raftfsm/meter"
)

// This file applies the rules of package meter for balances to the current event of a transaction. Unlike a total, a
// balance depends on the order of its events, so its row is loaded before each change.

// balance returns the balance of the current event's row, with the allowances that are valid for the event.
func (t *meterTxn) balance(row *openRow) (_ *openBalance, timestamp time.Time) {
	timestamp = time.Unix(0, t.event.Timestamp)
	if err := t.loadRow(row); err != nil {
		t.err = err
		return row.balance, timestamp
	}
	if err := t.archive.fetchValid(row.balance, row.key, timestamp); err != nil {
		t.err = err
	}
	return row.balance, timestamp
}

// ignoresNewEvents reports whether the meter is a balance that hasn't caught up with the log.
func (m *liveMeter) ignoresNewEvents() bool { return m.Statements && m.Progress.Phase != meter.Live }

// hasTopic reports whether a topic has a balance's usage or grants.
func (m *liveMeter) hasTopic(topic []byte) bool {
	return m.Grants == string(topic) || m.Topics.Match(string(topic))
}

// advance notes an event of one of the balance's topics in its progress.
func (m *liveMeter) advance(id uint64, processedAt time.Time) {
	month := m.Progress.Month
	if !processedAt.Before(m.monthEnd) {
		month = meter.MonthOf(processedAt, m.Location)
		m.monthEnd = month.End(m.Location)
	}
	m.Progress.Advance(id, month)
}

// book applies the current event to a balance, if it's usage or a grant.
func (t *meterTxn) book(m *liveMeter, id uint64, processedAt time.Time) {
	topic := t.event.Topic
	if m.Statements && (m.takes || m.hasTopic(topic)) {
		m.advance(id, processedAt)
	}
	var err error
	switch {
	case m.Grants == string(topic):
		err = t.grant(m, id, processedAt)
	case m.row == nil: // the meter hasn't counted the event, so it isn't usage
	case m.Statements:
		err = t.charge(m, id, processedAt)
	default:
		b, timestamp := t.balance(m.row)
		b.Use(m.reading.Amount, timestamp)
		b.Archive(timestamp, processedAt)
	}
	if err != nil {
		t.err = err
	}
}

// charge applies the current event, which is usage or a refund, to its account.
func (t *meterTxn) charge(m *liveMeter, id uint64, processedAt time.Time) error {
	b, timestamp := m.row.balance, time.Unix(0, t.event.Timestamp)
	if err := t.loadRow(m.row); err != nil {
		return err
	}
	if err := t.archive.fetchForCharge(b, m.row.key, timestamp); err != nil {
		return err
	}
	b.closed = b.Enter(m.Progress.Month, m.Location, b.closed)
	b.Charge(id, m.reading.Amount, timestamp)
	for b.Payments > meter.MaxPayments {
		if err := t.archive.fetchSpans(b, m.row.key, time.Time{}, 1, anyPeriod); err != nil {
			return err
		}
		b.DropOldestSpan()
	}
	b.Archive(timestamp, processedAt)
	return nil
}

// grant adds the current event, which has the topic of grants, to its balance.
func (t *meterTxn) grant(m *liveMeter, id uint64, processedAt time.Time) error {
	g, fault := m.ReadGrant(m.grantGauge, &t.event, &m.reading)
	if fault != nil {
		t.skipGrant(m, id, fault)
		m.reading.Group = nil // as in findRow
		return nil
	}
	// measure only opens rows for usage. A grant's group isn't known until ReadGrant has read it.
	row := t.rows.open(m.Meter, &m.reading)
	if err := t.loadRow(row); err != nil {
		return err
	}
	b := row.balance
	if err := t.archive.fetchForGrant(b, row.key, &g); err != nil {
		return err
	}
	if m.Statements {
		b.closed = b.Enter(m.Progress.Month, m.Location, b.closed)
		// Even a skipped grant has now closed months. Whether they are written must not depend on which other
		// events this node has in the same transaction.
		row.changed = row.changed || len(b.closed) > 0
		fault = b.AddGrant(id, g, processedAt)
	} else {
		fault = b.Grant(g, processedAt)
	}
	if fault != nil {
		t.skipGrant(m, id, fault)
		return nil
	}
	b.Archive(time.Unix(0, t.event.Timestamp), processedAt)
	row.changed = true
	return nil
}

// skipGrant reports a grant that can't be counted. The receiving node rejects such a grant, except in a race or from
// a webhook. The meter only keeps the first position, and each of these may be a payment that someone must look up.
func (t *meterTxn) skipGrant(m *liveMeter, id uint64, fault error) {
	m.SkipGrant(id)
	t.log.Warn("a stored grant wasn't added to its balance", "meter", m.Name, "position", id, "reason", fault)
}
