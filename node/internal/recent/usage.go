package recent

import (
	"log/slog"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/meter"
)

// maxUsage has room for each reason of each meter.
const maxUsage = 3 * oncelog.MaxMeters

// Usage lists the latest events that meters couldn't measure. It's safe for concurrent use.
type Usage struct {
	Logger *slog.Logger

	list List[usageKey, oncelog.SkippedUsage]
}

// usageKey has the meter's number, so that a new meter doesn't inherit the entries of a removed one with its name.
type usageKey struct {
	meter  uint32
	reason oncelog.SkipReason
}

// Add replaces the entry for the meter with a number, and the reason.
func (u *Usage) Add(number uint32, s oncelog.SkippedUsage) {
	isDue := u.list.Add(usageKey{number, s.Reason}, maxUsage, func(entry *oncelog.SkippedUsage) { *entry = s })
	if isDue {
		u.Logger.Warn("a meter couldn't measure an event", "meter", s.Meter, "reason", string(s.Reason), "position", s.Position)
	}
}

// Values returns the entries of the meters that still exist, the latest first.
func (u *Usage) Values(meters meter.Set) []oncelog.SkippedUsage {
	// A meter with a higher number was created after the caller has read the set.
	u.list.DeleteFunc(func(k usageKey) bool { return k.meter <= meters.Last && meters.Numbered(k.meter) == nil })
	return u.list.Values()
}
