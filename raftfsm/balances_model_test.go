package raftfsm

import (
	"context"
	"fmt"
	"math/big"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// modelBalance is a balance in the simplest possible form. It archives nothing, and its times are texts in
// UTC, which sort like the times themselves.
type modelBalance struct {
	credit     big.Rat
	allowances []*modelAllowance
	// account is only used for a balance with statements.
	account meter.Account
}

type modelAllowance struct {
	starts, expires        string
	granted, used, overage big.Rat
}

// modelProcessedAt is the time of all entries, unless a scenario has thresholds. Some periods have ended by then.
const modelProcessedAt = "2026-04-01T00:00:00Z"

func least(a, b *big.Rat) *big.Rat {
	return new(big.Rat).Set(slices.MinFunc([]*big.Rat{a, b}, (*big.Rat).Cmp))
}

func (a *modelAllowance) left() *big.Rat {
	return new(big.Rat).Sub(&a.granted, least(&a.granted, &a.used))
}

func (b *modelBalance) valid(at time.Time) []*modelAllowance {
	now := at.Format(time.RFC3339)
	return slices.DeleteFunc(slices.Clone(b.allowances), func(a *modelAllowance) bool { return now < a.starts || now >= a.expires })
}

func (b *modelBalance) grant(u *usage, amount *big.Rat) (counts bool) {
	if u.expires == "never" && u.starts == "" {
		b.credit.Add(&b.credit, amount)
		return true
	}
	if u.expires == "never" || u.starts >= u.expires {
		return false
	}
	for _, a := range b.allowances {
		if a.starts == u.starts && a.expires == u.expires {
			if counts = new(big.Rat).Add(&a.granted, amount).Sign() >= 0; counts {
				a.granted.Add(&a.granted, amount)
			}
			return counts
		}
	}
	isFull := len(b.allowances) == 256
	if amount.Sign() < 0 || isFull && b.allowances[0].expires > modelProcessedAt {
		return false
	}
	if isFull {
		b.allowances = b.allowances[1:]
	}
	b.allowances = append(b.allowances, &modelAllowance{starts: u.starts, expires: u.expires, granted: *amount})
	slices.SortFunc(b.allowances, func(x, y *modelAllowance) int { return strings.Compare(x.expires+x.starts, y.expires+y.starts) })
	return true
}

func (b *modelBalance) use(amount *big.Rat, at time.Time) {
	valid, rest := b.valid(at), new(big.Rat).Abs(amount)
	take := func(most *big.Rat) *big.Rat {
		part := least(rest, most)
		rest.Sub(rest, part)
		return part
	}
	if amount.Sign() >= 0 {
		for _, a := range valid {
			a.used.Add(&a.used, take(a.left()))
		}
		for _, a := range valid {
			a.overage.Add(&a.overage, rest)
		}
		b.credit.Sub(&b.credit, rest)
		return
	}
	overages := []*big.Rat{new(big.Rat)}
	for _, a := range valid {
		overages = append(overages, &a.overage)
	}
	returned := take(slices.MaxFunc(overages, (*big.Rat).Cmp))
	for _, a := range slices.Backward(valid) {
		a.overage.Sub(&a.overage, least(&a.overage, returned))
		a.used.Sub(&a.used, take(&a.used))
	}
	b.credit.Add(&b.credit, returned.Add(returned, rest))
}

// addGrant and charge leave the refunds of a balance with statements to package meter, which has a model for them.
func (b *modelBalance) addGrant(u *usage) {
	var g meter.Grant
	g.Amount, _ = eval.ParseAmount([]byte(u.tokens))
	g.Starts, _ = time.Parse(time.RFC3339, u.starts)
	g.Expires, _ = time.Parse(time.RFC3339, u.expires)
	_ = b.account.AddGrant(1, g, u.at) // grant has accepted it
}

func (b *modelBalance) charge(u *usage) {
	amount, _ := eval.ParseAmount([]byte(u.tokens))
	b.account.Charge(1, amount, u.at)
	b.credit = *rat(b.account.Credit.String())
	for i, a := range b.account.Allowances {
		b.allowances[i].used, b.allowances[i].overage = *rat(a.Used.String()), *rat(a.Overage.String())
	}
}

// room returns a group's room without its holds.
func (m *modelMeter) room(key modelKey, limit string, at time.Time) *big.Rat {
	b := new(modelBalance)
	if row := m.rows[key]; row != nil {
		b = &row.balance
	}
	room, _ := new(big.Rat).SetString(limit)
	if room.Add(room, &b.credit).Sign() < 0 {
		room = new(big.Rat)
	}
	for _, a := range b.valid(at) {
		room.Add(room, a.left())
	}
	return room
}

func (m *modelMeter) grant(u *usage) {
	key, amount, _ := m.measure(u)
	row := m.rows[key]
	if row == nil {
		row = new(modelRow)
	}
	if amount != nil && u.customer != "" && u.customer != overlong && row.balance.grant(u, amount) {
		m.rows[key] = row
		if m.Statements {
			row.balance.addGrant(u)
		}
	} else {
		m.skipped[oncelog.SkippedGrants]++
	}
}

// The timestamps of genTime are at and between these boundaries.
var (
	genStarts  = rapid.SampledFrom([]string{"", "", "2026-03-01T00:00:00Z", "2026-03-31T22:00:00Z"})
	genExpires = rapid.SampledFrom([]string{"2026-03-31T22:00:00Z", modelProcessedAt, "9999-12-31T23:59:59Z", "never", ""})
)

// asGrant turns some of the drawn events into grants, and most of the others into measurable usage.
func (s *meterScenario) asGrant(u *usage) {
	u.id = fmt.Sprint(u.id, "-", s.batches/4)
	if rapid.IntRange(0, 3).Draw(s.t, "ordinary") > 0 {
		u.topic, u.customer, u.tokens = "usage", "acme", rapid.SampledFrom([]string{"3", "-2", "7.5", "-6", "1"}).Draw(s.t, "amount")
	}
	if rapid.IntRange(0, 2).Draw(s.t, "grant") == 0 {
		u.topic, u.starts, u.expires = "grant", genStarts.Draw(s.t, "starts"), genExpires.Draw(s.t, "expires")
	}
}

// fillGroup gives a customer nearly as many allowances as it can keep, in the past or in the future.
func (s *meterScenario) fillGroup() {
	b, first := s.batch(), time.Date(rapid.SampledFrom([]int{2024, 2025, 2027}).Draw(s.t, "year"), 1, 1, 0, 0, 0, 0, time.UTC)
	var outcomes []store.Outcome
	var records []byte
	for at := genTime.Draw(s.t, "at"); b.Events < oncelog.MaxAllowances-1; b.Events++ {
		u := &usage{topic: "grant", id: fmt.Sprint("day ", b.Number, " ", b.Events), customer: "acme", tokens: "1", at: at}
		u.starts, u.expires = first.AddDate(0, 0, b.Events).Format(time.RFC3339), first.AddDate(0, 0, b.Events+1).Format(time.RFC3339)
		records, outcomes = store.AppendRecord(records, new(u.event())), append(outcomes, s.model.decide(u))
	}
	s.add(EncodePublish(b, records), BatchResult{Outcomes: outcomes})
}

// rejectionOf returns why a new meter can't have its topic of grants, or nil.
func (m *meterModel) rejectionOf(definition *meter.Meter) error {
	for _, other := range m.meters {
		if other.IsBalance() && other.Grants == definition.Grants {
			return ErrGrantsTaken
		}
	}
	for key := range m.first {
		if key.Topic == definition.Grants {
			return ErrGrantsStored
		}
	}
	return nil
}

// requireBalances reads each customer with all allowances, and all customers at a time in the past.
func (m *modelMeter) requireBalances(t *rapid.T, s *store.Store, got *meter.Meter) {
	read := func(q oncelog.MeterQuery, check func(modelKey, *meter.Balance)) {
		selection, err := got.Plan.Select(&q)
		require.NoError(t, err)
		_, _, err = s.ReadRows(context.Background(), got, &selection, func(_ int64, group eval.Group, row meter.Row) error {
			check(modelKey{customer: strings.ToValidUTF8(string(group), "")}, row.Balance)
			return nil
		})
		require.NoError(t, err)
	}
	at := genTime.Draw(t, "at")
	read(oncelog.MeterQuery{At: at}, func(key modelKey, b *meter.Balance) {
		require.Equal(t, plain(m.room(key, "0", at)), b.Room(eval.Amount{}, at).String())
		require.Equal(t, plain(&m.rows[key].balance.credit), b.Credit.String())
	})
	for _, customer := range []string{"acme", "bolt"} {
		read(oncelog.MeterQuery{Where: []string{"customer=" + customer}}, func(key modelKey, b *meter.Balance) {
			var want, have []string
			for _, a := range m.rows[key].balance.allowances {
				want = append(want, fmt.Sprintln(max(a.starts, "0001-01-01T00:00:00Z"), a.expires, plain(&a.granted), plain(&a.used), plain(&a.overage)))
			}
			for _, a := range b.Allowances {
				have = append(have, fmt.Sprintln(a.Starts.Format(time.RFC3339), a.Expires.Format(time.RFC3339), a.Granted, a.Used, a.Overage))
			}
			require.Equal(t, want, have)
		})
	}
}

// This is TestHoldsAgreeWithTheModel with balances, their grants and refunds, next to plain meters.
func TestBalancesAgreeWithTheModel(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) { drawMeterScenario(t, KindBalances).requireAgreement(t) })
}
