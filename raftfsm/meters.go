package raftfsm

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// maxMeters is part of the log's format. The limit of the API is in package oncelog.
const maxMeters = 16

// An operation on a meter that fails with one of these errors changes nothing.
var (
	// ErrTooManyMeters means that there are already 16 meters.
	ErrTooManyMeters = errors.New("there are 16 meters already")
	// ErrMeterFixed means that a meter with this name has another definition.
	ErrMeterFixed = errors.New("the meter has another definition")
	// ErrUnknownMeter means that no meter has this number.
	ErrUnknownMeter = errors.New("the meter doesn't exist")
	// ErrGrantsTaken means that another meter has the same topic of grants, so each would count twice.
	ErrGrantsTaken = errors.New("another meter gets its grants from this topic")
	// ErrGrantsStored means that the topic of grants has had events, which a new balance would never count.
	ErrGrantsStored = errors.New("the topic of grants has already had events")
	// ErrGrantsExpired means that keys of the topic of grants have expired, so a repeated grant could count twice.
	ErrGrantsExpired = errors.New("keys of the topic of grants have expired")
)

// NewCreateMeter returns the operation that creates the meter with the result of [meter.Define]. Its
// result is 1, or 0 if the same meter exists.
func NewCreateMeter(definition []byte) Operation {
	o := Operation{Code: CreateMeter, Argument: definition}
	_ = checkMeter(&o) // this sets the kind; decoding the command reports an error
	return o
}

// NewRemoveMeter returns the operation that removes a meter, and purges its rows.
func NewRemoveMeter(number uint32) Operation { return Operation{Code: RemoveMeter, Subject: number} }

// NewForgetRows returns the operation that removes and purges the rows with a prefix.
func NewForgetRows(rows meter.Prefix) Operation {
	return Operation{Code: ForgetRows, Subject: rows.Meter(), Argument: rows.Hashes()}
}

// NewBackfillMeter returns the operation that applies a step. Its argument is the step's two positions,
// each as a u64.
func NewBackfillMeter(step store.Backfill) Operation {
	return Operation{Code: BackfillMeter, Subject: step.Meter, Argument: encodeList([]uint64{step.After, step.Through})}
}

// NewExpireHolds returns an operation that changes nothing itself. Like every entry with the log's own
// time, its entry first ends up to [meter.MaxExpiries] holds whose time is up.
func NewExpireHolds() Operation { return Operation{Code: ExpireHolds} }

const backfillBytes = 2 * 8

func checkMeter(o *Operation) error {
	m, err := meter.Decode(0, o.Argument)
	if err != nil {
		return fmt.Errorf("operation %d: %s", o.Code, err.Error()) // it's not a user's mistake
	}
	if m.IsBalance() { // earlier versions would take it for a plain meter
		o.kind = KindBalances
	}
	if m.Statements { // earlier versions would apply their own rule for refunds
		o.kind = KindStatements
	}
	if !m.IsClassic() { // earlier versions would ignore its functions and its keep, or reject its window
		o.kind = KindFunctions
	}
	if len(m.Aliases) > 0 { // earlier versions would ignore them
		o.kind = KindChanges
	}
	return nil
}

// CheckNewMeter returns the state machine's reason to reject a definition, or nil. hadGrants means that
// its topic of grants has had events.
func CheckNewMeter(m *meter.Meter, meters meter.Set, hadGrants bool) error {
	// Whoever names a position knows that the topic of grants is in use.
	needsNewTopic := m.IsBalance() && m.After == nil
	switch existing := meters.Named(m.Name); {
	case existing != nil && existing.CountsLike(m):
		return nil
	case existing != nil:
		return ErrMeterFixed
	case len(meters.All) >= maxMeters:
		return ErrTooManyMeters
	case hasNoticesIn(meters, m.Grants):
		return ErrNoticesAsGrants
	case needsNewTopic && slices.ContainsFunc(meters.All, func(other *meter.Meter) bool { return other.Grants == m.Grants }):
		return ErrGrantsTaken
	case needsNewTopic && hadGrants:
		return ErrGrantsStored
	}
	return nil
}

func (d *draft) createMeter(o *Operation) {
	m, _ := meter.Decode(d.meters.Last+1, o.Argument) // check has accepted it
	if err := CheckNewMeter(m, d.meters, m.IsBalance() && d.hasTopic(m.Grants)); err != nil {
		d.reject(err)
		return
	}
	if d.meters.Named(m.Name) != nil {
		d.result = 0
		d.hasNoEffect = true
		return
	}
	if m.IsBalance() && d.usesEras() && !d.keyHorizon(m.Grants).IsZero() {
		d.reject(ErrGrantsExpired)
		return
	}
	d.meters = d.meters.With(m)
	if len(m.Aliases) > 0 {
		d.useEras() // the version for aliases includes them
	}
	d.noteGrantTopics()
	d.result = 1
	d.step.Meters = append(d.step.Meters, store.MeterChange{Create: m})
}

func createsBalance(step store.Step) bool {
	return slices.ContainsFunc(step.Meters, func(c store.MeterChange) bool { return c.Create != nil && c.Create.IsBalance() })
}

func (d *draft) removeMeter(o *Operation) {
	if m := d.meters.Numbered(o.Subject); m != nil && m.Protected {
		d.reject(ErrMeterProtected)
		return
	}
	d.deleteRows(meter.PrefixOf(o.Subject), store.MeterChange{Remove: o.Subject})
	d.meters = d.meters.Without(o.Subject)
}

func checkForgetRows(o *Operation) error {
	texts := len(o.Argument) / meter.HashBytes
	if texts == 0 || texts > oncelog.MaxMeterFields || len(o.Argument)%meter.HashBytes != 0 {
		return o.malformed()
	}
	return nil
}

func (d *draft) forgetRows(o *Operation) {
	rows := append(meter.PrefixOf(o.Subject), o.Argument...)
	d.deleteRows(rows, store.MeterChange{Forget: rows})
}

// deleteRows applies a change that deletes rows, and has all nodes purge them.
func (d *draft) deleteRows(rows meter.Prefix, change store.MeterChange) {
	if d.meters.Numbered(rows.Meter()) == nil {
		d.reject(ErrUnknownMeter)
		return
	}
	d.step.Meters = append(d.step.Meters, change)
	// Even if there is no such row, the Raft log may have the texts, in an event that was refused.
	purge := d.erased.Erase(nil)
	purge.Rows = rows
	purge.Scope = scopeOfRows(d.meters.Numbered(rows.Meter()), rows)
	d.requirePurge(purge, &d.step)
}

func (d *draft) backfillMeter(o *Operation) {
	after, through := binary.BigEndian.Uint64(o.Argument), binary.BigEndian.Uint64(o.Argument[8:])
	step := store.Backfill{Meter: o.Subject, After: after, Through: through}
	d.step.Meters = append(d.step.Meters, store.MeterChange{Backfill: step})
}

// meteredBytes limits a transaction's bytes of events times the number of meters, and therefore the rows
// that it keeps in memory until its commit.
const meteredBytes = 8 << 20

// noticeWeight is how many further meters a meter with thresholds counts as, because each event could cause a notice.
const noticeWeight = 4

// endsForMeters reports whether a transaction must end after an entry. steps are the entry's steps, and
// bytes is the size of all entries so far.
func (m *machine) endsForMeters(steps []store.Step, bytes int) bool {
	for i := range steps {
		// A backfill reads committed blocks. So the events before a new meter must be committed before
		// the next entry, on every node. And a backfill changes as many rows as a large entry.
		if len(steps[i].Meters) > 0 {
			return true
		}
	}
	weight := len(m.meters.All) + noticeWeight*countWatched(m.meters)
	return bytes*weight > meteredBytes
}
