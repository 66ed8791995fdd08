package cli

import (
	"slices"
	"strings"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/shellwords"
)

// MeterOfNotice returns the meter that has stored an event. Anyone may use the notices' source, so that isn't enough.
func MeterOfNotice(e *oncelog.Event) (meter string, isNotice bool) {
	if e.Source != oncelog.NoticeSource {
		return "", false
	}
	n, err := oncelog.ParseNotice(e.Payload)
	return n.Meter, err == nil && strings.HasPrefix(e.EventID, n.Meter+"/")
}

// OldRules describes the rules of [oncelog.MeterStatus.HasOldRules], and leads to a [NewRulesCommand].
const OldRules = "the rules of version 0.9.0, which can repeat or miss a notice. " +
	"This switches to the new rules:"

// NewRulesCommand returns the command that gives a balance's thresholds the new rules.
func NewRulesCommand(meter string) string { return MeterCommand("thresholds", meter, "--new-rules") }

// ThresholdsCommand returns the command that gives a meter thresholds.
func ThresholdsCommand(meter string, t oncelog.Thresholds) string {
	flags := []string{"--notices", t.Notices}
	add := func(flag string, values ...string) {
		for _, value := range values {
			flags = append(flags, flag, value)
		}
	}
	add("--percent", t.Percent...)
	add("--total", t.Total...)
	add("--balance", t.Balance...)
	if t.Of != "" {
		add("--of", t.Of)
	}
	return MeterCommand("thresholds", meter, flags...)
}

// MeterCommand returns a subcommand of "oncelog meter" for people to copy, even if the meter's name looks like a flag.
func MeterCommand(subcommand, meter string, flags ...string) string {
	command := []string{"oncelog", "meter", subcommand}
	if strings.HasPrefix(meter, "-") {
		return shellwords.Join(slices.Concat(command, flags, []string{"--", meter}))
	}
	return shellwords.Join(slices.Concat(command, []string{meter}, flags))
}
