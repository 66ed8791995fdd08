package oncelog

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// These limits are part of the log's format.
const (
	// MaxThresholds is the maximum number of a meter's thresholds, of all kinds together.
	MaxThresholds = 8
	// MaxMetersWithThresholds is how many meters of a cluster can have thresholds.
	MaxMetersWithThresholds = 4
)

// NoticeSource is the [Event.Source] of notices.
const NoticeSource = "oncelog"

// Thresholds says when a meter stores a [Notice]. An event crosses a threshold if its row was short of it before, and is
// at or beyond it afterwards. Each threshold is a decimal number. Thresholds has the JSON format of the API.
type Thresholds struct {
	// Notices is the topic of the notices. It can't have grants, and the meter can't count it.
	Notices string `json:"notices"`
	// Percent refers to the used share of a balance's valid allowances. On a plain meter, it needs Of.
	Percent []string `json:"percent,omitempty"`
	// Total is for a plain meter, whose totals rise to a threshold.
	Total []string `json:"total,omitempty"`
	// Balance is for a balance, whose [Balance.Amount] falls to a threshold.
	Balance []string `json:"balance,omitempty"`
	// Of is the field of each event with the total that is 100%. An event without a positive number there crosses no
	// percentage.
	Of string `json:"of,omitempty"`
}

// IsZero reports whether nothing is set.
func (t Thresholds) IsZero() bool { return t.Equal(Thresholds{}) }

// Equal compares the texts. In a [MeterStatus], the numbers are sorted, and have their shortest plain form.
func (t Thresholds) Equal(other Thresholds) bool {
	return t.Notices == other.Notices && t.Of == other.Of && slices.Equal(t.Percent, other.Percent) &&
		slices.Equal(t.Total, other.Total) && slices.Equal(t.Balance, other.Balance)
}

// ValidateFor returns a [*ValidationError] that lists why a meter can't have the thresholds, or nil. The node also
// checks the numbers and the fields.
func (t Thresholds) ValidateFor(m *Meter) error {
	var f faults
	f.add("/notices", t.topicFault(m))
	count := len(t.Percent) + len(t.Total) + len(t.Balance)
	f.check(count > 0, "", "needs at least one number in percent, total or balance")
	f.check(count <= MaxThresholds, "", "has %d thresholds; at most %d are allowed", count, MaxThresholds)
	if m.IsBalance() {
		f.check(len(t.Total) == 0, "/total", "is for plain meters, but %s is a balance; use balance or percent", m.Name)
		f.check(t.Of == "", "/of", "is for plain meters; leave it out, because a balance's percent refers to its allowances")
		return f.err("set of thresholds")
	}
	f.check(len(t.Balance) == 0, "/balance", "is for meters with grants, but %s has none; use total or percent", m.Name)
	f.check(len(t.Percent) == 0 || t.Of != "", "/of", "is required with percent: name the payload's field that has the limit")
	f.check(len(t.Percent) > 0 || t.Of == "", "/of", "has no effect without percent; add a percentage, or leave it out")
	return f.err("set of thresholds")
}

func (t Thresholds) topicFault(m *Meter) string {
	switch {
	case t.Notices == "":
		return "is required: name the topic for the notices"
	case strings.Contains(t.Notices, "*"):
		return "must be the whole name of one topic, without *"
	case m.AllTopics().Match(t.Notices):
		return fmt.Sprintf("is a topic that the meter %s counts; choose one outside %q", m.Name, m.AllTopics())
	}
	return nameFault(t.Notices)
}

// Notice reports that an event has crossed [Thresholds]. The cluster stores it together with that event, as an ordinary
// event whose payload has the fields of the meter's [Meter.By], and the Notice in "notice". Each amount is in its shortest
// plain decimal form.
type Notice struct {
	Meter   string  `json:"meter"`
	Reached Reached `json:"reached"`
	// Total and Window describe a plain meter's row. Window is the window's start, or the zero time.
	Total  string    `json:"total,omitempty"`
	Window time.Time `json:"window,omitzero"`
	// Used is how much of a balance's valid allowances is gone.
	Used string `json:"used,omitempty"`
	// Of is 100%: the sum of the valid allowances, or the event's number in [Thresholds.Of].
	Of      string `json:"of,omitempty"`
	Balance string `json:"balance,omitempty"`
	// Cause is the position of the event.
	Cause uint64 `json:"cause"`
}

// Reached has the furthest threshold of each kind that an event has crossed, or "".
type Reached struct {
	Percent string `json:"percent,omitempty"`
	Total   string `json:"total,omitempty"`
	Balance string `json:"balance,omitempty"`
}

// ParseNotice returns the notice in an event's payload.
func ParseNotice(payload []byte) (Notice, error) {
	// A struct would also match a group's field named "Notice".
	var members map[string]json.RawMessage
	if err := json.Unmarshal(payload, &members); err != nil {
		return Notice{}, fmt.Errorf("the payload of a notice: %w", err)
	}
	var n Notice
	if err := json.Unmarshal(members["notice"], &n); err != nil || n.Meter == "" {
		return Notice{}, errors.New(`the event isn't a notice: its payload has no valid field "notice"`)
	}
	return n, nil
}
