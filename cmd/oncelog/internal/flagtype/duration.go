package flagtype

import (
	"errors"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/oncelog/oncelog/raftfsm/query"
)

const day = 24 * time.Hour

// DurationText returns a duration in the format of [query.ParseDuration].
func DurationText(d time.Duration) string {
	switch {
	case d == 0:
		return "0"
	case d%day == 0:
		return strconv.FormatInt(int64(d/day), 10) + "d"
	case d%time.Hour == 0:
		return strconv.FormatInt(int64(d/time.Hour), 10) + "h"
	case d%time.Minute == 0:
		return strings.TrimSuffix(d.String(), "0s")
	}
	return d.String()
}

// durationValue is a flag with a duration.
type durationValue struct {
	*time.Duration
	// whole is set for whole seconds only, as in retention rules.
	whole bool
}

// DurationVar defines a flag with a duration.
func DurationVar(flags *pflag.FlagSet, p *time.Duration, name string, value time.Duration, usage string) {
	*p = value
	flags.Var(durationValue{Duration: p}, name, usage)
}

// SecondsVar defines a flag with a duration in whole seconds.
func SecondsVar(flags *pflag.FlagSet, p *time.Duration, name, usage string) {
	flags.Var(Seconds(p), name, usage)
}

// Seconds returns the value of a flag with a duration in whole seconds.
func Seconds(p *time.Duration) pflag.Value { return durationValue{p, true} }

// Type implements [pflag.Value].
func (durationValue) Type() string { return "duration" }

// String implements [pflag.Value].
func (v durationValue) String() string { return DurationText(*v.Duration) }

// Set implements [pflag.Value].
func (v durationValue) Set(text string) error {
	d, err := query.ParseDuration(text)
	switch {
	case v.whole && (err != nil || d < time.Second || d%time.Second != 0):
		return errors.New("at least 1s, in whole seconds, such as 90m, 30d, 2w or 1y")
	case err != nil:
		return errors.New("a duration such as 1.5s, 2m or 7d")
	}
	*v.Duration = d
	return nil
}
