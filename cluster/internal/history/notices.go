package history

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"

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
	// Total, Percent and Balance count the notices with each kind of threshold.
	Total, Percent, Balance int

	hasNewRules bool
	plainMeter  string
	totals      map[string]int
	wallets     map[string]*watchedAccount
	// due has the notices that the log must still show, in order.
	due []dueNotice
}

type dueNotice struct {
	cause oncelog.Record
	// payloads has only one element, and isOptional is false, unless the result depends on the leader's clock.
	payloads   []noticePayload
	isOptional bool
}

type noticePayload struct {
	Customer string         `json:"customer"`
	Row      string         `json:"row"`
	Notice   oncelog.Notice `json:"notice"`
}

// NewNotices starts a replay. Both meters must have had their thresholds before their first event. hasNewRules is
// the balance's [oncelog.MeterStatus.NewRules].
func NewNotices(plainMeter string, hasNewRules bool) *Notices {
	return &Notices{
		Causes: make(map[oncelog.Key]oncelog.Key), plainMeter: plainMeter, hasNewRules: hasNewRules,
		totals: make(map[string]int), wallets: make(map[string]*watchedAccount),
	}
}

// Check takes all events of both meters, and the notices.
func (n *Notices) Check(log []oncelog.Record) (err error) {
	for _, r := range log {
		switch {
		case r.Topic == NoticeTopic:
			err = n.match(r)
		case RevisedWallet.AllTopics().Match(r.Topic):
			n.book(r)
		default:
			err = n.count(r)
		}
		if err != nil {
			return fmt.Errorf("notices %w: event %d, %s: %w", cluster.ErrBroken, r.ID, r.Payload, err)
		}
	}
	n.skipOptional(0)
	if len(n.due) > 0 {
		return fmt.Errorf("notices %w: the log lacks %+v", cluster.ErrBroken, n.due[0].payloads)
	}
	return nil
}

func (n *Notices) match(r oncelog.Record) error {
	var got noticePayload
	if err := json.Unmarshal(r.Payload, &got); err != nil {
		return err
	}
	n.skipOptional(got.Notice.Cause)
	if len(n.due) == 0 {
		return fmt.Errorf("event %d needs no further notice", got.Notice.Cause)
	}
	want := n.due[0]
	if !slices.Contains(want.payloads, got) || !r.ProcessedAt.Equal(want.cause.ProcessedAt) {
		return fmt.Errorf("the next notice must be one of %+v, processed at %s", want.payloads, want.cause.ProcessedAt)
	}
	n.due = n.due[1:]
	n.Causes[r.Key()] = want.cause.Key()
	if got.Notice.Reached.Percent != "" {
		n.Percent++
	}
	if got.Notice.Reached.Balance != "" {
		n.Balance++
	}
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
		n.due = append(n.due, dueNotice{cause: r, payloads: []noticePayload{{Row: usage.Row, Notice: notice}}})
	}
	return nil
}

// book replays an event of the balance.
func (n *Notices) book(r oncelog.Record) {
	b := BookingOf(&r.Event)
	if n.wallets[b.Customer] == nil {
		n.wallets[b.Customer] = new(watchedAccount)
	}
	var allowed []oncelog.Notice
	if a := n.wallets[b.Customer]; n.hasNewRules {
		allowed = a.bookByNewRules(b, r.ProcessedAt)
	} else {
		allowed = append(allowed, a.bookByOldRules(b, r.ProcessedAt))
	}
	due := dueNotice{cause: r}
	for _, notice := range allowed {
		if notice == (oncelog.Notice{}) {
			due.isOptional = true
			continue
		}
		notice.Meter, notice.Cause = WalletMeter.Name, r.ID
		due.payloads = append(due.payloads, noticePayload{Customer: b.Customer, Notice: notice})
	}
	if len(due.payloads) > 0 {
		n.due = append(n.due, due)
	}
}

// skipOptional removes the next due notices that the log may lack, up to the one with a cause.
func (n *Notices) skipOptional(cause uint64) {
	for len(n.due) > 0 && n.due[0].isOptional && n.due[0].cause.ID != cause {
		n.due = n.due[1:]
	}
}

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
	return fmt.Sprintf("notices: %d, as in the replay: %d for a total, %d for a percentage, and %d for a balance",
		len(n.Causes), n.Total, n.Percent, n.Balance)
}
