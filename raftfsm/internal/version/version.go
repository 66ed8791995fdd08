// Package version names the versions of a store's key space, which docs/formats.md describes.
//
// A store's version only rises when the log first uses a feature that earlier programs would ignore, so a node can be
// downgraded until then. Each version includes the earlier ones.
package version

import "github.com/oncelog/oncelog/raftfsm/meter"

// Each comment names what raises a store to that version.
const (
	First       = 3
	Extended    = 4  // a schema or an erasure
	Meters      = 5  // a meter
	Filters     = 6  // a consumer with conditions, or a retention rule with a prefix or without an end
	Holds       = 7  // a batch of holds
	Balances    = 8  // a balance
	Statements  = 9  // a balance with statements
	Functions   = 10 // a meter that isn't [meter.Meter.IsClassic], or gets a keep later
	Eras        = 11 // a retention rule that lets keys expire
	Thresholds  = 12 // a meter's thresholds
	NoticeRules = 13 // a balance's thresholds with the new rules
	Changes     = 14 // a change of a meter, its protection, or a meter with aliases
	Jobs        = 15 // any operation of KindJobs

	// Latest is the highest version that this program knows.
	Latest = Jobs
)

// ForMeter returns the version that a new meter requires.
func ForMeter(m *meter.Meter) uint8 {
	switch {
	case len(m.Aliases) > 0:
		return Changes
	case !m.IsClassic():
		return Functions
	case m.Statements:
		return Statements
	case m.IsBalance():
		return Balances
	}
	return Meters
}

// ForThresholds returns the version that setting a meter's thresholds requires.
func ForThresholds(m *meter.Meter) uint8 {
	if m.Thresholds.HasNewRules() {
		return NoticeRules
	}
	return Thresholds
}
