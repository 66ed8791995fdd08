package oncelog

import (
	"iter"
	"time"
)

// Never is the value of "expires" in a grant of credit. See [Meter.Grants].
const Never = "never"

// MaxAllowances is how many allowances one group of a balance keeps. It's part of the log's format.
const MaxAllowances = 256

// SkippedGrants is the [Skipped.Field] for the stored grants that a balance couldn't count.
const SkippedGrants = "grants"

// Balance is what one group of a meter with [Meter.Grants] may still spend. Each amount is in its shortest
// plain decimal form, like a [Value].
type Balance struct {
	// Amount is what is left of the valid allowances, plus the credit unless that's a debt. Open holds don't
	// lower it.
	Amount string
	// Credit never expires. If it's negative, it's a debt.
	Credit string
	// Allowances has all allowances that the group keeps, in the order in which they pay. It's nil unless
	// [MeterQuery.Where] names one group.
	Allowances []Allowance
}

// Allowance is the sum of a group's grants with the same period. It has the JSON format of the API.
type Allowance struct {
	// Starts is the zero time if the grants had none. Both times are in UTC.
	Starts  time.Time `json:"starts,omitzero"`
	Expires time.Time `json:"expires"`
	Granted string    `json:"granted"`
	Used    string    `json:"used"`
	// Left is Granted minus Used, and at least 0.
	Left string `json:"left"`
	// Overage is what the credit has paid for usage within the period.
	Overage string `json:"overage"`
	// Valid means that the period contains [MeterQuery.At].
	Valid bool `json:"valid"`
	// Usage is nil without [MeterQuery.Usage], and for a period so old that the balance may have dropped its payments.
	Usage *PeriodUsage `json:"usage,omitzero"`
}

// PeriodUsage is what a group has used within the period of an [Allowance], whatever paid for it. Matched refunds are
// subtracted, and unmatched ones are ignored. It has the JSON format of the API.
type PeriodUsage struct {
	// Total is what the allowance itself, other allowances and the credit have paid.
	Total        string `json:"total"`
	PaidByOthers string `json:"paid_by_others"`
	PaidByCredit string `json:"paid_by_credit"`
	// Unassigned is usage that may lie on either side of the period's start or end, as after a late grant. At most
	// this much is missing from Total.
	Unassigned string `json:"unassigned"`
}

// StatementQuery selects a month and groups of a balance. The zero StatementQuery selects all groups in the
// current month.
type StatementQuery struct {
	// Month has the form "2026-12", and must have begun. It can also be "this-month" or "last-month".
	Month string
	// Where is like [MeterQuery.Where].
	Where []string
	// Debtors leaves out the rows whose ClosingCredit isn't negative.
	Debtors bool
	// Top keeps only this many Debtors, at most 1,000, and sorts them with the largest debt first. 0 keeps all.
	Top int
}

// Statement shows how a balance has changed in one month. An event belongs to the month of its
// [Record.ProcessedAt], whatever its timestamp is. Retention and erasures don't change a statement.
type Statement struct {
	// Month has the form "2026-12". It follows the clock of Zone, which is the meter's.
	Month, Zone string
	// Closed means that the month has ended in the log. From then on, only a [Forgetting] changes its rows.
	Closed bool
	// After and Through are the last positions that the balance had counted when the month began and when it
	// ended, or so far. They are equal if its topics and grants had no events in the month.
	After, Through uint64
	// Log is the id of the log that the positions refer to.
	Log string
	// Rows is sorted by group. A group has a row in the month of its first event, and in every later one.
	Rows []StatementRow
	// Totals covers all groups that [StatementQuery.Where] selects, even if only the debtors have rows.
	Totals StatementTotals
}

// StatementTotals adds up the groups of a [Statement].
type StatementTotals struct {
	// StatementRow has the sum of each figure, and no By.
	StatementRow
	// Groups is the number of groups, of which Debtors have a negative ClosingCredit.
	Groups, Debtors uint64
	// OutstandingCredit and Debts are never negative. Their difference is ClosingCredit.
	OutstandingCredit, Debts string
}

// StatementRow has the figures of one group in one month. Each is in its shortest plain decimal form, and
// they add up:
//
//	Used - Refunded = PaidByCredit + PaidByAllowances
//	OpeningCredit + CreditGranted - PaidByCredit = ClosingCredit
//	OpeningAllowances + AllowancesGranted - PaidByAllowances - Expired = ClosingAllowances
type StatementRow struct {
	// By is like [Row.By].
	By []Value
	// Used and Refunded are never negative. UnmatchedRefunds is the part of Refunded that found no usage, and
	// went to the credit.
	Used, Refunded, UnmatchedRefunds string
	// Negative credit is a debt.
	OpeningCredit, CreditGranted, PaidByCredit, ClosingCredit string
	// ClosingAllowances is what is left of the allowances that expire after the month's end, or after now in
	// the current month. AllowancesGranted is what grants have changed of [Allowance.Left], so canceling 20 with
	// 15 used counts as -5. Late usage can make Expired negative.
	OpeningAllowances, AllowancesGranted, PaidByAllowances, Expired, ClosingAllowances string
}

var figureNames = [...]string{
	"used", "refunded", "unmatched_refunds",
	"opening_credit", "credit_granted", "paid_by_credit", "closing_credit",
	"opening_allowances", "allowances_granted", "paid_by_allowances", "expired", "closing_allowances",
}

// Figures yields each figure's name in the API and its field, in the order of the columns in CSV.
func (r *StatementRow) Figures() iter.Seq2[string, *string] {
	return func(yield func(string, *string) bool) {
		for i, figure := range [len(figureNames)]*string{
			&r.Used, &r.Refunded, &r.UnmatchedRefunds,
			&r.OpeningCredit, &r.CreditGranted, &r.PaidByCredit, &r.ClosingCredit,
			&r.OpeningAllowances, &r.AllowancesGranted, &r.PaidByAllowances, &r.Expired, &r.ClosingAllowances,
		} {
			if !yield(figureNames[i], figure) {
				return
			}
		}
	}
}

// HistoryQuery selects lines of the history of one group of a balance.
type HistoryQuery struct {
	// Where has one FIELD=VALUE for each field of [Meter.By].
	Where []string
	// After, Before and Limit are like those of a [Query].
	After, Before uint64
	Limit         int
	// Order is [ByID] or [ByIDDescending].
	Order Order
	// Partial accepts a [BalanceHistory.Partial] history, instead of an [ErrRefused].
	Partial bool
}

// BalanceHistory explains the balance of one group, event by event.
type BalanceHistory struct {
	Lines []HistoryLine
	// More means that [HistoryQuery.Limit] has left out lines.
	More bool
	// Through is the log's last position when the history was read, and Log the log's id.
	Through uint64
	Log     string
	// Partial means that retention or an erasure has removed events, so Lines only has the remaining ones. No event
	// is missing after the position MissingThrough.
	Partial        bool
	MissingThrough uint64
	// BroughtForward is the credit right after MissingThrough. It's "" if that is unknown, or unless Partial is set.
	BroughtForward string
}

// LineKind is what an event means for a balance.
type LineKind string

// These are the kinds of a [HistoryLine].
const (
	GrantLine  LineKind = "grant"
	UsageLine  LineKind = "usage"
	RefundLine LineKind = "refund"
)

// HistoryLine shows how one event has changed a balance. It has the JSON format of the API.
//
// In a [BalanceHistory.Partial] history, each of the four figures after Amount is "" unless it's certain to be exact.
// The API leaves such a figure out.
type HistoryLine struct {
	ID        uint64    `json:"id"`
	Topic     string    `json:"topic"`
	EventID   string    `json:"event_id"`
	Timestamp time.Time `json:"timestamp"`
	Kind      LineKind  `json:"kind"`
	// Starts and Expires are only set in the grant of an allowance, as in an [Allowance].
	Starts  time.Time `json:"starts,omitzero"`
	Expires time.Time `json:"expires,omitzero"`
	// Amount is the event's own. For usage, it's the sum of the next two fields. That also holds for a refund,
	// where none of the three is positive. A grant pays nothing.
	Amount           string `json:"amount"`
	PaidByCredit     string `json:"paid_by_credit"`
	PaidByAllowances string `json:"paid_by_allowances"`
	// Credit and Balance are those right after the event. Balance is the [Balance.Amount] for its timestamp.
	Credit  string `json:"credit"`
	Balance string `json:"balance"`
	// Uncertain means that the balance may have skipped this grant. It's only set in a partial history.
	Uncertain bool `json:"uncertain,omitzero"`
}
