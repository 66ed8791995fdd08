package history

import (
	"cmp"
	"slices"
	"strconv"
	"time"

	"github.com/oncelog/oncelog"
)

// watchedAccount is an account with what its thresholds remember. All times are in RFC 3339, so they compare as texts.
type watchedAccount struct {
	account
	// reported is the latest expiry that an event has had the chance to report, by the old rules.
	reported string
	// judged has the times at which the new rules may have judged the last event.
	judged interval
}

// interval includes both its ends.
type interval struct{ from, to string }

func timeText(t time.Time) string { return t.UTC().Format(time.RFC3339) }

// bookByOldRules applies a booking, and returns its notice, which is zero if there is none.
func (a *watchedAccount) bookByOldRules(b Booking, processedAt time.Time) oncelog.Notice {
	now := timeText(processedAt)
	before := a.figures(now)
	expired, _ := a.unreported(min(now, b.at()))
	if !a.book(b) {
		return oncelog.Notice{}
	}
	_, a.reported = a.unreported(min(now, b.at()))
	before.balance += expired
	return noticeOf([]figures{before}, a.figures(now))
}

// unreported returns what was left of the allowances that have newly expired by some time, and the latest expiry.
func (a *watchedAccount) unreported(by string) (left int, latest string) {
	latest = a.reported
	for _, p := range a.periods {
		if a.reported < p.expires && p.expires <= by {
			left += max(0, p.granted-p.used)
			latest = p.expires
		}
	}
	return left, latest
}

// bookByNewRules applies a booking, and returns each notice that it may cause, with a zero one if it may cause none. These
// rules go by the leader's clock, and a record only shows the latest time of all leaders. So there are several results if an
// allowance starts or expires between the times that the clock may have had.
func (a *watchedAccount) bookByNewRules(b Booking, processedAt time.Time) (allowed []oncelog.Notice) {
	before := account{credit: a.credit, periods: slices.Clone(a.periods)}
	if !a.book(b) {
		return []oncelog.Notice{{}}
	}
	judged := interval{b.at(), max(b.at(), timeText(processedAt), a.judged.to)}
	switch {
	case b.At.IsZero(): // all of this customer's allowances have expired long ago, by any clock
		judged.from = judged.to
	case b.At.After(processedAt.Add(time.Minute)): // the leader is far behind
		judged.from = ""
	case processedAt.After(b.At.Add(10 * time.Minute)): // it may be far ahead, so the event may leave a crossing to the next
		allowed = append(allowed, oncelog.Notice{})
	}
	for _, last := range a.instants(cmp.Or(a.judged, judged)) {
		for _, now := range a.instants(judged) {
			var seen []figures
			for _, at := range a.instants(interval{last, now}) {
				seen = append(seen, before.figures(at))
			}
			allowed = append(allowed, noticeOf(seen, a.figures(now)))
		}
	}
	a.judged = judged
	return allowed
}

// instants returns the ends of an interval, and the times within it when the figures can change.
func (a *account) instants(i interval) []string {
	all := []string{i.from, i.to}
	for _, p := range a.periods {
		for _, edge := range []string{p.starts, p.expires} {
			if i.from < edge && edge < i.to {
				all = append(all, edge)
			}
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// figures is what thresholds see of an account.
type figures struct{ granted, used, balance int }

func (a *account) figures(at string) figures {
	f := figures{balance: a.room(at, 0)}
	for _, p := range a.valid(at) {
		f.granted += p.granted
		f.used += min(p.used, p.granted)
	}
	return f
}

func (f figures) reaches(percent int) bool { return f.granted > 0 && 100*f.used >= percent*f.granted }

// noticeOf returns the notice for the thresholds that were crossed from any earlier figures, without its meter and cause.
func noticeOf(before []figures, after figures) oncelog.Notice {
	reached := oncelog.Reached{
		Percent: furthest(WalletThresholds.Percent, func(p int) bool {
			return after.reaches(p) && slices.ContainsFunc(before, func(f figures) bool { return !f.reaches(p) })
		}),
		Balance: furthest(WalletThresholds.Balance, func(low int) bool {
			return after.balance <= low && slices.ContainsFunc(before, func(f figures) bool { return f.balance > low })
		}),
	}
	if reached == (oncelog.Reached{}) {
		return oncelog.Notice{}
	}
	return oncelog.Notice{
		Reached: reached, Used: strconv.Itoa(after.used), Of: strconv.Itoa(after.granted), Balance: strconv.Itoa(after.balance),
	}
}
