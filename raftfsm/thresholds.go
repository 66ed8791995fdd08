package raftfsm

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/notice"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// An operation that fails with one of these errors changes nothing.
var (
	// ErrTooManyWatched means that no more meters can have thresholds.
	ErrTooManyWatched = fmt.Errorf("%d meters have thresholds already", oncelog.MaxMetersWithThresholds)
	// ErrNoticesAsGrants means that one topic would have both notices and grants.
	ErrNoticesAsGrants = errors.New("a topic can't have both notices and grants")
	// errBadThresholds means that the proposer hasn't called [meter.NormalizeThresholds], or that the meter has changed since.
	errBadThresholds = errors.New("the meter can't have these thresholds")
)

// NewSetThresholds returns the operation that replaces a meter's thresholds with the result of
// [meter.NormalizeThresholds]. The zero Thresholds removes them.
func NewSetThresholds(number uint32, t oncelog.Thresholds) Operation {
	return Operation{Code: SetThresholds, Subject: number, Argument: notice.Encode(t)}
}

// NewSetNewRules is [NewSetThresholds] for a balance, whose thresholds get the new rules. They must not be zero.
func NewSetNewRules(number uint32, t oncelog.Thresholds) Operation {
	return Operation{Code: SetNewRules, Subject: number, Argument: notice.Encode(t)}
}

func checkThresholds(o *Operation) error {
	if _, err := notice.Decode(o.Argument); err != nil {
		return o.malformed()
	}
	return nil
}

// thresholds returns what was passed to NewSetThresholds.
func (o *Operation) thresholds() oncelog.Thresholds {
	t, _ := notice.Decode(o.Argument) // check has accepted it
	return t
}

// CheckNewThresholds returns the state machine's reason to reject valid thresholds for a meter, or nil.
func CheckNewThresholds(number uint32, t oncelog.Thresholds, meters meter.Set) error {
	switch {
	case meters.Numbered(number) == nil:
		return ErrUnknownMeter
	case t.IsZero():
		return nil
	case countWatched(meters.Without(number)) >= oncelog.MaxMetersWithThresholds:
		return ErrTooManyWatched
	case slices.ContainsFunc(meters.All, func(m *meter.Meter) bool { return m.Grants == t.Notices }):
		return ErrNoticesAsGrants
	}
	return nil
}

// countWatched returns the number of meters with thresholds.
func countWatched(meters meter.Set) (n int) {
	for _, m := range meters.All {
		if m.Thresholds != nil {
			n++
		}
	}
	return n
}

func hasNoticesIn(meters meter.Set, topic string) bool {
	return slices.ContainsFunc(meters.All, func(m *meter.Meter) bool { return m.Thresholds != nil && m.Thresholds.Topic == topic })
}

func (d *draft) setThresholds(o *Operation) {
	if err := CheckNewThresholds(o.Subject, o.thresholds(), d.meters); err != nil {
		d.reject(err)
		return
	}
	before := d.meters.Numbered(o.Subject)
	stored := o.Argument
	if o.Code == SetNewRules {
		stored = notice.WithSince(stored, d.newRulesSince(before))
	}
	after, err := before.WithThresholds(stored)
	if err != nil || o.Code == SetNewRules && !after.IsBalance() {
		d.reject(errBadThresholds)
		return
	}
	d.useEras() // the version for thresholds includes them
	d.replaceMeter(before, after)
	d.step.Meters = append(d.step.Meters, store.MeterChange{SetThresholds: after})
}

// newRulesSince keeps the time of earlier thresholds, so that a change loses no expiry that is still to be reported.
func (d *draft) newRulesSince(m *meter.Meter) time.Time {
	if m.Thresholds.HasNewRules() {
		return m.Thresholds.Since
	}
	return time.Unix(0, d.stamp)
}
