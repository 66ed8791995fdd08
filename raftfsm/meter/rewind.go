package meter

import (
	"bytes"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
)

// Rewind explains the balance of a group whose events aren't all stored. It starts with the group's row, and undoes
// one event after the other, the newest first. It only reports the figures that follow from the rules, whatever the
// missing events were.
//
// Not every event can be undone. Say that an allowance of 20 is used up after a usage of 5, and has an overage of 5.
// The credit may have paid for that usage. Or the overage is older than an upgrade from 15 to 20, which has then paid.
// So the credit before that usage is unknown.
type Rewind struct {
	meter      *Meter
	group      eval.Group
	gauge      pastGauge
	grantGauge *eval.Gauge
	reading    eval.Reading

	// first is [Account.First], and gap the last position at which an event may be missing.
	first, gap uint64
	skipped    skipped
	// droppedBy is when all allowances that the group may have dropped had expired. It's zero unless the group is full.
	droppedBy time.Time

	// The remaining fields describe the account before the last event that was undone.
	credit     figure
	allowances []pastAllowance
	// atGap is the credit right after gap. It's set once isPastGap is.
	atGap     figure
	isPastGap bool
}

// figure is an amount that may be unknown.
type figure struct {
	amount  eval.Amount
	isKnown bool
}

func known(amount eval.Amount) figure { return figure{amount, true} }

func (f figure) plus(other figure) figure {
	return figure{f.amount.Plus(other.amount), f.isKnown && other.isKnown}
}

func (f figure) minus(other figure) figure {
	return figure{f.amount.Minus(other.amount), f.isKnown && other.isKnown}
}

// text returns "" for an unknown amount.
func (f figure) text() string {
	if !f.isKnown {
		return ""
	}
	return f.amount.String()
}

// pastAllowance is an allowance of the row at an earlier position. Before its first grant, its amounts are 0.
type pastAllowance struct {
	Period
	granted, used figure
	// hasNoOverage means that the overage is known to be 0. Only a refund lowers it, so that holds back to the last one.
	hasNoOverage bool
}

func (a *pastAllowance) left() figure {
	left := a.granted.minus(a.used)
	left.amount = left.amount.Max(zero)
	return left
}

// NewRewind returns a rewind for a group of a meter with Statements. The account must have all its allowances, and be
// from the same commit as the state. No event of the meter's topics or grants may be missing after the position gap.
func (s *State) NewRewind(group eval.Group, a *Account, gap uint64) *Rewind {
	r := &Rewind{
		meter: s.Meter, group: group, gauge: s.newPastGauge(), grantGauge: s.GrantPlan.NewGauge(),
		first: a.First, gap: gap, skipped: s.SkippedGrants, credit: known(a.Credit),
	}
	for _, kept := range a.Allowances {
		r.allowances = append(r.allowances, pastAllowance{kept.Period, known(kept.Granted), known(kept.Used), kept.Overage.IsZero()})
	}
	if a.Kept == oncelog.MaxAllowances {
		// A full group drops its first allowance for a new one, which may be older. So only the second is a bound.
		r.droppedBy = a.Allowances[1].Expires
	}
	return r
}

// Undo takes the previous event of the meter's topics or grants, and returns its line. ok is false if the group's
// account hasn't counted the event.
func (r *Rewind) Undo(record *oncelog.Record) (line oncelog.HistoryLine, ok bool) {
	if record.ID <= r.gap && !r.isPastGap {
		r.passGap()
	}
	e := eventOf(record)
	line = lineOf(record)
	if record.Topic == r.meter.Grants {
		ok = r.undoGrant(&e, &line)
	} else {
		ok = r.undoUsage(&e, &line)
	}
	return line, ok
}

// BroughtForward returns the credit right after the gap, or "" if it's unknown. Call it after the last Undo.
func (r *Rewind) BroughtForward() string {
	if r.isPastGap {
		return r.atGap.text()
	}
	return r.credit.text()
}

// passGap forgets all amounts, because the missing events may have changed any of them.
func (r *Rewind) passGap() {
	r.isPastGap = true
	r.atGap = r.credit
	r.credit = figure{}
	for i := range r.allowances {
		r.allowances[i].forget()
	}
}

func (a *pastAllowance) forget() { *a = pastAllowance{Period: a.Period} }

// describe sets what the line of the current event shows before that event is undone.
func (r *Rewind) describe(line *oncelog.HistoryLine) {
	line.Amount = r.reading.Amount.String()
	line.Credit = r.credit.text()
	balance := figure{r.credit.amount.Max(zero), r.credit.isKnown && !r.mayLackAllowances(line.Timestamp)}
	for _, a := range r.validAt(line.Timestamp) {
		balance = balance.plus(a.left())
	}
	line.Balance = balance.text()
}

// mayLackAllowances reports whether an allowance that the group has dropped may have been valid at a time.
func (r *Rewind) mayLackAllowances(at time.Time) bool { return at.Before(r.droppedBy) }

func (r *Rewind) validAt(at time.Time) (valid []*pastAllowance) {
	for i := range r.allowances {
		if a := &r.allowances[i]; a.Contains(at) {
			valid = append(valid, a)
		}
	}
	return valid
}

func (r *Rewind) undoGrant(e *eval.Event, line *oncelog.HistoryLine) bool {
	g, err := r.meter.ReadGrant(r.grantGauge, e, &r.reading)
	if err != nil || !bytes.Equal(r.reading.Group, r.group) || e.ID == r.skipped.FirstID {
		return false
	}
	line.Kind = oncelog.GrantLine
	line.Starts = g.Starts
	line.Expires = g.Expires
	line.PaidByCredit = "0"
	line.PaidByAllowances = "0"
	r.describe(line)
	if g.IsCredit() {
		r.credit = r.credit.minus(known(g.Amount))
		return true
	}
	if r.mayHaveSkipped(e.ID, &g) {
		line.Uncertain = true
		line.Credit = ""
		line.Balance = ""
	}
	i, isKept := slices.BinarySearchFunc(r.allowances, g.Period, pastAllowance.Compare)
	if !isKept {
		// Unless the group has dropped the allowance, it never had it, so it has skipped this grant.
		return !g.Expires.After(r.droppedBy)
	}
	a := &r.allowances[i]
	a.granted = a.granted.minus(known(g.Amount))
	if line.Uncertain {
		a.forget()
	}
	return true
}

// mayHaveSkipped reports whether the balance may have skipped the grant of an allowance. The meter only records the
// number of its skipped grants, and the first one.
func (r *Rewind) mayHaveSkipped(id uint64, g *Grant) bool {
	if id == r.first || r.skipped.Count < 2 || id < r.skipped.FirstID {
		return false
	}
	isFull := !r.droppedBy.IsZero()
	return isFull || zero.Exceeds(g.Amount) // see the errors of [Balance.Grant]
}

func (r *Rewind) undoUsage(e *eval.Event, line *oncelog.HistoryLine) bool {
	matches := r.gauge.read(e, &r.reading)
	if !matches || !bytes.Equal(r.reading.Group, r.group) {
		return false
	}
	line.Kind = usageKind(r.reading.Amount)
	r.describe(line)
	byCredit := r.undoCharge(r.reading.Amount, line.Timestamp)
	r.credit = r.credit.plus(byCredit)
	line.PaidByCredit = byCredit.text()
	line.PaidByAllowances = known(r.reading.Amount).minus(byCredit).text()
	return true
}

// undoCharge undoes [Account.Charge] in the allowances, and returns what the credit has paid.
func (r *Rewind) undoCharge(amount eval.Amount, at time.Time) (byCredit figure) {
	valid := r.validAt(at)
	switch {
	case amount.IsZero():
		return known(zero)
	// A refund follows the spans, and the row no longer has the payments that it has undone.
	case r.mayLackAllowances(at), zero.Exceeds(amount) && len(valid) > 0:
		for _, a := range valid {
			a.forget()
		}
		return figure{}
	}
	payers := possiblePayers(valid)
	if len(payers) == 0 {
		return known(amount)
	}
	byCredit = figure{isKnown: slices.ContainsFunc(valid, (*pastAllowance).hasSparedCredit)}
	if byCredit.isKnown && len(payers) == 1 {
		payers[0].used = payers[0].used.minus(known(amount))
		return byCredit
	}
	for _, a := range payers {
		a.used = figure{}
	}
	return byCredit
}

// possiblePayers returns those of the valid allowances that may have paid for the last usage.
func possiblePayers(valid []*pastAllowance) (payers []*pastAllowance) {
	for _, a := range valid {
		// An allowance that has just paid has used more than 0, and at most what was granted.
		isUnused := a.used.isKnown && a.used.amount.IsZero()
		isOverdrawn := a.used.isKnown && a.granted.isKnown && a.used.amount.Exceeds(a.granted.amount)
		if !isUnused && !isOverdrawn {
			payers = append(payers, a)
		}
		if a.hasSomeLeft() {
			break // the later ones only pay once this one is used up
		}
	}
	return payers
}

func (a *pastAllowance) hasSomeLeft() bool {
	left := a.left()
	return left.isKnown && !left.amount.IsZero()
}

// hasSparedCredit reports whether a valid allowance proves that the credit paid nothing for the last usage.
func (a *pastAllowance) hasSparedCredit() bool {
	// An allowance only counts overage from its first grant on.
	exists := a.granted.isKnown && !a.granted.amount.IsZero()
	return a.hasSomeLeft() || exists && a.hasNoOverage
}
