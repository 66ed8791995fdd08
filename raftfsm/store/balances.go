package store

import (
	"cmp"
	"time"
)

// This file applies the rules of package meter for balances to the current event of a transaction. Unlike a total, a
// balance depends on the order of its events, so its row is loaded before each change.

// balance returns the balance of the current event's row, with the allowances that are valid for the event.
func (t *txn) balance(row *openRow) (_ *openBalance, timestamp time.Time) {
	timestamp = time.Unix(0, t.meters.event.Timestamp)
	if err := cmp.Or(t.loadRow(row), t.meters.allowances.fetchValid(row.balance, row.key, timestamp)); err != nil {
		t.err = err
	}
	return row.balance, timestamp
}

// pay charges the current event, which is usage, to its balance.
func (t *txn) pay(m *liveMeter, processedAt time.Time) {
	b, timestamp := t.balance(m.row)
	b.Use(m.reading.Amount, timestamp)
	b.Archive(timestamp, processedAt)
}

// grant adds the current event, which has the topic of grants, to its balance.
func (t *txn) grant(m *liveMeter, id uint64, processedAt time.Time) {
	g, fault := m.ReadGrant(m.grantGauge, &t.meters.event, &m.reading)
	if fault == nil {
		// measure only opens rows for usage. A grant's group isn't known until ReadGrant has read it.
		row := t.meters.rows.open(m.Meter, &m.reading)
		if err := cmp.Or(t.loadRow(row), t.meters.allowances.fetchForGrant(row.balance, row.key, &g)); err != nil {
			t.err = err
			return
		}
		if fault = row.balance.Grant(g, processedAt); fault == nil {
			row.balance.Archive(time.Unix(0, t.meters.event.Timestamp), processedAt)
			row.changed = true
			return
		}
	}
	// The receiving node rejects such a grant, except in a race or from a webhook. The meter only keeps the
	// first position, and each of these may be a payment that someone must look up.
	m.SkipGrant(id)
	t.store.log.Warn("a stored grant wasn't added to its balance", "meter", m.Name, "position", id, "reason", fault)
}
