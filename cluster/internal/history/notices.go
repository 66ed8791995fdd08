package history

import (
	"encoding/json"
	"fmt"
	"strconv"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
)

// NoticeTopic has the notices of both meters.
const NoticeTopic = "notices"

// The thresholds of [WalletMeter], and of a plain meter that sums "amount" by "row". Each list ends with its furthest.
var (
	WalletThresholds = oncelog.Thresholds{Notices: NoticeTopic, Percent: []string{"50", "80", "100"}, Balance: []string{"5", "0"}}
	UsageThresholds  = oncelog.Thresholds{Notices: NoticeTopic, Total: []string{"30", "115", "120"}}
)

// Notices replays a log, and checks that it has exactly the notices that its other events must cause. It shares no code
// with the nodes.
type Notices struct {
	// Causes has the key of each notice's cause, by the notice's key.
	Causes map[oncelog.Key]oncelog.Key
	// Total, Percent and Balance count the notices with each kind of threshold. Expiries counts those that only an
	// expired allowance explains.
	Total, Percent, Balance, Expiries int

	plainMeter string
	totals     map[string]int
	wallets    map[string]*watchedAccount
	// due has the notices that the log must still show, in order.
	due []dueNotice
}

type watchedAccount struct {
	account
	// reported is the latest expiry that an event has had the chance to report.
	reported string
}

type dueNotice struct {
	cause   oncelog.Record
	payload noticePayload
}

type noticePayload struct {
	Customer string         `json:"customer"`
	Row      string         `json:"row"`
	Notice   oncelog.Notice `json:"notice"`
}

// NewNotices starts a replay. Both meters must have had their thresholds before their first event.
func NewNotices(plainMeter string) *Notices {
	return &Notices{
		Causes: make(map[oncelog.Key]oncelog.Key), plainMeter: plainMeter,
		totals: make(map[string]int), wallets: make(map[string]*watchedAccount),
	}
}

// Check takes all events of both meters, and the notices.
func (n *Notices) Check(log []oncelog.Record) (err error) {
	for _, r := range log {
		switch {
		case r.Topic == NoticeTopic:
			err = n.match(r)
		case WalletMeter.AllTopics().Match(r.Topic):
			n.book(r)
		default:
			err = n.count(r)
		}
		if err != nil {
			return fmt.Errorf("notices %w: event %d, %s: %w", cluster.ErrBroken, r.ID, r.Payload, err)
		}
	}
	if len(n.due) > 0 {
		return fmt.Errorf("notices %w: the log lacks %+v", cluster.ErrBroken, n.due[0].payload)
	}
	return nil
}

func (n *Notices) match(r oncelog.Record) error {
	var got noticePayload
	if err := json.Unmarshal(r.Payload, &got); err != nil {
		return err
	}
	if len(n.due) == 0 {
		return fmt.Errorf("event %d needs no further notice", got.Notice.Cause)
	}
	want := n.due[0]
	if got != want.payload || !r.ProcessedAt.Equal(want.cause.ProcessedAt) {
		return fmt.Errorf("the next notice must be %+v, processed at %s", want.payload, want.cause.ProcessedAt)
	}
	n.due = n.due[1:]
	n.Causes[r.Key()] = want.cause.Key()
	return nil
}

// count replays an event of the plain meter.
func (n *Notices) count(r oncelog.Record) error {
	var usage struct {
		Row    string `json:"row"`
		Amount int    `json:"amount"`
	}
	if err := json.Unmarshal(r.Payload, &usage); err != nil {
		return err
	}
	before := n.totals[usage.Row]
	after := before + usage.Amount
	n.totals[usage.Row] = after
	notice := oncelog.Notice{Meter: n.plainMeter, Total: strconv.Itoa(after), Cause: r.ID}
	notice.Reached.Total = furthest(UsageThresholds.Total, func(total int) bool { return before < total && total <= after })
	if notice.Reached.Total != "" {
		n.Total++
		n.due = append(n.due, dueNotice{r, noticePayload{Row: usage.Row, Notice: notice}})
	}
	return nil
}

// book replays an event of the balance.
func (n *Notices) book(r oncelog.Record) {
	b, now := BookingOf(&r.Event), r.ProcessedAt.UTC().Format(time.RFC3339)
	if n.wallets[b.Customer] == nil {
		n.wallets[b.Customer] = new(watchedAccount)
	}
	a := n.wallets[b.Customer]
	before := a.figures(now)
	expired, _ := a.unreported(min(now, b.at()))
	if !a.book(b) {
		return
	}
	_, a.reported = a.unreported(min(now, b.at()))
	after := a.figures(now)

	balanceFrom := func(earlier int) string {
		return furthest(WalletThresholds.Balance, func(low int) bool { return after.balance <= low && low < earlier })
	}
	reached := oncelog.Reached{
		Percent: furthest(WalletThresholds.Percent, func(p int) bool { return after.reaches(p) && !before.reaches(p) }),
		Balance: balanceFrom(before.balance + expired),
	}
	if reached == (oncelog.Reached{}) {
		return
	}
	if reached.Percent != "" {
		n.Percent++
	}
	if reached.Balance != "" {
		n.Balance++
	}
	// An allowance from before the run has expired on arrival.
	if reached.Balance != balanceFrom(before.balance) && !b.At.IsZero() {
		n.Expiries++
	}
	n.due = append(n.due, dueNotice{r, noticePayload{Customer: b.Customer, Notice: oncelog.Notice{
		Meter: WalletMeter.Name, Reached: reached, Cause: r.ID,
		Used: strconv.Itoa(after.used), Of: strconv.Itoa(after.granted), Balance: strconv.Itoa(after.balance),
	}}})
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

// furthest returns the last threshold that was crossed, or "".
func furthest(thresholds []string, isCrossed func(int) bool) (last string) {
	for _, text := range thresholds {
		if number, _ := strconv.Atoi(text); isCrossed(number) {
			last = text
		}
	}
	return last
}

// String describes what was checked.
func (n *Notices) String() string {
	return fmt.Sprintf("notices: %d, exactly those of the replay: %d for a total, %d for a percentage, and %d for a balance, "+
		"%d of them after an expiry during the run", len(n.Causes), n.Total, n.Percent, n.Balance, n.Expiries)
}
