package meter

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
)

// wallet is a balance whose times are numbers of days.
type wallet struct {
	t *testing.T
	Balance
}

// none stands for a grant without starts, or with "expires": "never".
const none = -1

func day(n int) time.Time {
	if n == none {
		return time.Time{}
	}
	return time.Date(2027, 1, 1+n, 0, 0, 0, 0, time.UTC)
}

func dollars(n int) eval.Amount {
	amount, _ := eval.ParseAmount(fmt.Append(nil, n))
	return amount
}

func (w *wallet) try(amount, starts, expires, today int) error {
	return w.Grant(Grant{Period{day(starts), day(expires)}, dollars(amount)}, day(today))
}

func (w *wallet) allow(amount, starts, expires int) {
	require.NoError(w.t, w.try(amount, starts, expires, 0))
}
func (w *wallet) credit(amount int)  { w.allow(amount, none, none) }
func (w *wallet) use(amount, at int) { w.Use(dollars(amount), day(at)) }

// want checks the balance on a day, the credit, and each allowance as "used/granted+overage".
func (w *wallet) want(at, balance, credit int, allowances string) {
	w.t.Helper()
	var all []string
	for _, a := range w.Allowances {
		all = append(all, fmt.Sprintf("%s/%s+%s", a.Used, a.Granted, a.Overage))
	}
	require.Equal(w.t, fmt.Sprintln(balance, credit, allowances), fmt.Sprintln(w.Room(zero, day(at)), w.Credit, strings.Join(all, " ")))
}

// businessCases starts with the rows of the table in docs/balances.md.
var businessCases = map[string]func(w *wallet){
	"a period is granted ahead of time": func(w *wallet) {
		w.credit(50)
		w.allow(20, 0, 30)
		w.allow(20, 30, 60)
		w.use(5, 29)
		w.want(29, 65, 50, "5/20+0 0/20+0")
		w.use(1, 30)
		w.want(30, 69, 50, "5/20+0 1/20+0")
	},
	"a period that is granted late has spent credit": func(w *wallet) {
		w.credit(50)
		w.use(5, 0)
		w.allow(20, 0, 30)
		w.want(0, 65, 45, "0/20+0")
	},
	"an upgrade doesn't bring spent credit back": func(w *wallet) {
		w.credit(50)
		w.allow(20, 0, 30)
		w.use(35, 1)
		w.allow(80, 0, 30)
		w.want(2, 115, 35, "20/100+15")
	},
	"a downgrade keeps paid credit": func(w *wallet) {
		w.credit(50)
		w.allow(100, 0, 30)
		w.use(60, 1)
		w.allow(-80, 0, 30)
		w.want(2, 50, 50, "60/20+0")
	},
	"a payment fails": func(w *wallet) {
		w.allow(20, 0, 30)
		w.use(3, 0)
		w.allow(-20, 0, 30)
		w.want(1, 0, 0, "3/0+0")
	},
	"a top-up and goodwill never expire": func(w *wallet) {
		w.credit(50)
		w.credit(5)
		w.use(10, 0)
		w.want(10_000, 45, 45, "")
	},
	"a trial pays before a pack": func(w *wallet) {
		w.allow(100, none, 365)
		w.allow(5, none, 14)
		w.use(7, 0)
		w.want(364, 98, 0, "5/5+0 2/100+0")
		w.want(365, 0, 0, "5/5+0 2/100+0")
	},
	"an invoiced debt isn't billed again": func(w *wallet) {
		w.allow(20, 0, 30)
		w.allow(0, 30, 60)
		w.use(32, 1)
		w.want(30, 0, -12, "20/20+12 0/0+0")
		w.credit(12)
		w.use(4, 31)
		w.want(60, 0, -4, "20/20+12 0/0+4")
	},
	"a chargeback on a pack": func(w *wallet) {
		w.allow(100, none, 365)
		w.use(80, 1)
		w.allow(-20, none, 365)
		w.credit(-80)
		w.want(2, 0, -80, "80/80+0")
	},
	"a debt doesn't shrink the next allowance": func(w *wallet) {
		w.allow(20, 0, 30)
		w.use(50, 1)
		w.allow(20, 30, 60)
		w.want(30, 20, -30, "20/20+30 0/20+0")
		require.Equal(w.t, "20 30", fmt.Sprint(w.Room(dollars(30), day(30)), w.Room(dollars(40), day(30))), "with an overdraft")
	},
	"thirty refunded free days give no credit": func(w *wallet) {
		for n := range 30 {
			w.allow(1, n, n+1)
			w.use(1, n)
		}
		for n := range 30 {
			w.use(-1, n)
		}
		w.want(30, 0, 0, strings.TrimSpace(strings.Repeat("0/1+0 ", 30)))
	},
	"a refund returns overage once, and then the allowances in reverse": func(w *wallet) {
		w.credit(50)
		w.allow(10, 0, 30)
		w.allow(20, none, 365)
		w.use(35, 1)
		w.use(-28, 1)
		w.want(1, 73, 50, "7/10+0 0/20+0")
		w.use(-9, 1)
		w.want(1, 82, 52, "0/10+0 0/20+0")
	},
	"an allowance without a start pays first": func(w *wallet) {
		w.allow(10, 0, 30)
		w.allow(20, none, 30)
		w.use(21, 1)
		w.want(1, 9, 0, "20/20+0 1/10+0")
	},
	"a wrong negative grant changes nothing": func(w *wallet) {
		w.allow(20, 0, 30)
		require.ErrorIs(w.t, w.try(-1, none, 30, 0), ErrNoAllowance)
		require.ErrorIs(w.t, w.try(-21, 0, 30, 0), ErrBelowZero)
		w.want(0, 20, 0, "0/20+0")
	},
	"a full group drops its first expired allowance": func(w *wallet) {
		for n := range oncelog.MaxAllowances {
			w.allow(1, n, n+1)
		}
		w.use(3, 0)
		require.ErrorIs(w.t, w.try(7, 300, 301, 0), ErrGroupFull)
		require.NoError(w.t, w.try(7, 300, 301, 1))
		w.allow(1, 300, 301)
		w.want(300, 8, -2, strings.Repeat("0/1+0 ", oncelog.MaxAllowances-1)+"0/8+0")
	},
}

func TestTheRulesOfBalances(t *testing.T) {
	t.Parallel()
	for name, run := range businessCases {
		t.Run(name, func(t *testing.T) { run(&wallet{t: t}) })
	}
}

// These forms are a format: all nodes must count the same grants.
func TestTheTimesOfAGrant(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"2027-01-15T00:00:00Z": "2027-01-15T00:00:00Z", "2027-01-15T01:30:00.000+01:30": "2027-01-15T00:00:00Z",
		"2027-01-15t00:00:00.1234567891z": "2027-01-15T00:00:00.123456789Z", "9999-12-31T23:59:59Z": "9999-12-31T23:59:59Z",
		"2027-01-15": "", "2027-01-15T00:00:00": "", "2027-01-15 00:00:00Z": "", "2027-01-15T00:00Z": "",
		"2027-01-15T0:00:00Z": "", "2027-01-15T00:00:00,5Z": "", "2027-01-15T00:00:00+24:00": "", "2027-02-30T00:00:00Z": "",
		"1800000000": "", "Never": "", "": "", "0001-01-01T00:00:00Z": "", "9999-12-31T23:59:59-01:00": "",
	} {
		p, err := parsePeriod(oncelog.Value{Null: true}, oncelog.Value{Text: text})
		if want == "" {
			require.ErrorIs(t, err, errExpires, text)
		} else {
			require.NoError(t, err, text)
			require.Equal(t, want, p.Expires.Format(time.RFC3339Nano))
		}
	}
}
