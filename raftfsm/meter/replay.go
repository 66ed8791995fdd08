package meter

import (
	"bytes"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
)

// Replay runs the events of one group through the rules again, to explain its balance.
type Replay struct {
	// Account has all its allowances and spans, but no months.
	Account Account
	// HasLowered means that it has counted a negative grant of an allowance.
	HasLowered bool

	meter      *Meter
	group      eval.Group
	gauge      pastGauge
	grantGauge *eval.Gauge
	reading    eval.Reading
	// line is the last event's line without its amounts, and creditBefore the credit before that event.
	line         oncelog.HistoryLine
	creditBefore eval.Amount
}

// NewReplay returns a replay for a group of a meter with Statements.
func (m *Meter) NewReplay(group eval.Group) *Replay {
	return &Replay{meter: m, group: group, gauge: m.newPastGauge(), grantGauge: m.GrantPlan.NewGauge()}
}

// Add applies the next event of the meter's topics or grants, and reports whether the group's account counts it.
func (r *Replay) Add(record *oncelog.Record) bool {
	e := eventOf(record)
	r.line = lineOf(record)
	r.creditBefore = r.Account.Credit
	var isCounted bool
	if record.Topic == r.meter.Grants {
		isCounted = r.addGrant(&e, record.ProcessedAt)
	} else {
		isCounted = r.addUsage(&e)
	}
	if isCounted {
		r.Account.Archive(record.Timestamp, record.ProcessedAt)
	}
	return isCounted
}

func eventOf(record *oncelog.Record) eval.Event {
	return eval.Event{
		ID: record.ID, Timestamp: record.Timestamp.UnixNano(), Payload: record.Payload,
		Topic: []byte(record.Topic), EventID: []byte(record.EventID), Source: []byte(record.Source),
	}
}

func lineOf(record *oncelog.Record) oncelog.HistoryLine {
	return oncelog.HistoryLine{ID: record.ID, Topic: record.Topic, EventID: record.EventID, Timestamp: record.Timestamp}
}

func usageKind(amount eval.Amount) oncelog.LineKind {
	if zero.Exceeds(amount) {
		return oncelog.RefundLine
	}
	return oncelog.UsageLine
}

func (r *Replay) addGrant(e *eval.Event, processedAt time.Time) bool {
	g, err := r.meter.ReadGrant(r.grantGauge, e, &r.reading)
	if err != nil || !bytes.Equal(r.reading.Group, r.group) {
		return false
	}
	r.line.Kind = oncelog.GrantLine
	r.line.Starts = g.Starts
	r.line.Expires = g.Expires
	if err := r.Account.AddGrant(e.ID, g, processedAt); err != nil {
		return false
	}
	r.HasLowered = r.HasLowered || !g.IsCredit() && zero.Exceeds(g.Amount)
	return true
}

func (r *Replay) addUsage(e *eval.Event) bool {
	matches := r.gauge.read(e, &r.reading)
	if !matches || !bytes.Equal(r.reading.Group, r.group) {
		return false
	}
	r.line.Kind = usageKind(r.reading.Amount)
	r.Account.Charge(e.ID, r.reading.Amount, r.line.Timestamp)
	for r.Account.Payments > MaxPayments {
		r.Account.DropOldestSpan()
	}
	return true
}

// Line describes the event that Add has just counted.
func (r *Replay) Line() oncelog.HistoryLine {
	var paid Sources
	if r.line.Kind != oncelog.GrantLine {
		paid.Credit = r.creditBefore.Minus(r.Account.Credit)
		paid.Allowances = r.reading.Amount.Minus(paid.Credit)
	}
	line := r.line
	line.Amount = r.reading.Amount.String()
	line.PaidByCredit = paid.Credit.String()
	line.PaidByAllowances = paid.Allowances.String()
	line.Credit = r.Account.Credit.String()
	line.Balance = r.Account.Room(zero, line.Timestamp).String()
	return line
}
