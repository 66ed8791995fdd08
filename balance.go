package oncelog

import "time"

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
}
