package raftfsm

import (
	"encoding/json"
	"errors"
	"slices"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// An operation that fails with one of these errors changes nothing.
var (
	// ErrMeterProtected means that a meter can't be removed.
	ErrMeterProtected = errors.New("the meter is protected")
	// ErrBadChange means that a meter isn't ready, or that [meter.Meter.Changed] has failed.
	ErrBadChange = errors.New("the meter can't be changed like this")
)

// meterChange is [oncelog.MeterChange] in a command, as JSON. A nil list is left out, unlike an empty one.
type meterChange struct {
	Topics    oncelog.TopicPatterns `json:"topics,omitzero"`
	Where     []string              `json:"where,omitzero"`
	Aliases   []string              `json:"aliases,omitzero"`
	Protected *bool                 `json:"protected,omitzero"`
}

// NewChangeMeter returns the operation that applies a valid change to a meter that is ready. It only has the fields that
// are set, so two changes of different fields at the same time both take effect.
func NewChangeMeter(number uint32, c oncelog.MeterChange) Operation {
	data, _ := json.Marshal(meterChange(c)) // texts always have an encoding
	return Operation{Code: ChangeMeter, Subject: number, Argument: data}
}

func checkMeterChange(o *Operation) error {
	if json.Unmarshal(o.Argument, new(meterChange)) != nil {
		return o.malformed()
	}
	return nil
}

// meterChange returns what was passed to NewChangeMeter.
func (o *Operation) meterChange() oncelog.MeterChange {
	var c meterChange
	_ = json.Unmarshal(o.Argument, &c) // check has accepted it
	return oncelog.MeterChange(c)
}

func (d *draft) changeMeter(o *Operation) {
	before, change := d.meters.Numbered(o.Subject), o.meterChange()
	if before == nil {
		d.reject(ErrUnknownMeter)
		return
	}
	// Only the store will know the position, because it decides which of the transaction's events are new.
	after, err := before.Changed(change, 0)
	// A backfill would read the rest of the earlier events with the new revision.
	if err != nil || !d.isMeterReady(o.Subject) {
		d.reject(ErrBadChange)
		return
	}
	if after == before {
		d.hasNoEffect = true
		return
	}
	d.useEras() // the version for changes includes them
	d.replaceMeter(before, after)
	d.step.Meters = append(d.step.Meters, store.MeterChange{Revise: &store.Revising{Meter: o.Subject, Change: change}})
}

func (d *draft) replaceMeter(before, after *meter.Meter) {
	d.meters.All = slices.Clone(d.meters.All)
	d.meters.All[slices.Index(d.meters.All, before)] = after
}
