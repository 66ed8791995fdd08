package raftfsm

import (
	"encoding/binary"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// These operations change a [meter.Retention]. They fail with [ErrUnknownMeter] unless the meter exists, and has
// windows. Their durations and times are nanoseconds, each as an i64.

const (
	keepBytes    = 8
	horizonBytes = 2 * 8
)

// NewSetKeep returns the operation that sets how long a meter keeps its rows. With 0, no more rows expire.
func NewSetKeep(number uint32, keep time.Duration) Operation {
	return Operation{Code: SetKeep, Subject: number, Argument: encodeList([]time.Duration{keep})}
}

// NewAdvanceHorizon returns the operation that hides the rows before a time's window, if the meter still has this keep.
func NewAdvanceHorizon(number uint32, keep time.Duration, horizon time.Time) Operation {
	return Operation{Code: AdvanceHorizon, Subject: number, Argument: encodeList([]int64{int64(keep), horizon.UnixNano()})}
}

// NewRemoveRows returns the operation that removes rows from [store.Store.FindExpiredRows].
func NewRemoveRows(number uint32, rows store.ExpiredRows) Operation {
	return Operation{Code: RemoveRows, Subject: number, Argument: rows}
}

// keep returns the keep of a SetKeep or an AdvanceHorizon.
func (o *Operation) keep() time.Duration { return time.Duration(binary.BigEndian.Uint64(o.Argument)) }

// keepText returns the keep of a SetKeep as people write it.
func (o *Operation) keepText() string {
	if o.keep() == 0 {
		return oncelog.KeepForever
	}
	return eval.DurationText(o.keep())
}

func checkKeep(o *Operation) error {
	if len(o.Argument) != keepBytes || o.keep() < 0 {
		return o.malformed()
	}
	return nil
}

func (d *draft) setKeep(o *Operation) {
	d.changeRetention(store.RetentionChange{Meter: o.Subject, Kind: store.SetKeep, Keep: o.keep()})
}

func (d *draft) advanceHorizon(o *Operation) {
	horizon := time.Unix(0, int64(binary.BigEndian.Uint64(o.Argument[keepBytes:])))
	d.changeRetention(store.RetentionChange{Meter: o.Subject, Kind: store.AdvanceHorizon, Keep: o.keep(), Horizon: horizon})
}

func (d *draft) removeRows(o *Operation) {
	d.changeRetention(store.RetentionChange{Meter: o.Subject, Kind: store.RemoveRows, Rows: o.Argument})
}

func (d *draft) changeRetention(c store.RetentionChange) {
	if m := d.meters.Numbered(c.Meter); m == nil || m.Window == "" {
		d.reject(ErrUnknownMeter)
		return
	}
	d.step.Meters = append(d.step.Meters, store.MeterChange{Retention: &c})
}

// pauseKeeps returns the step that stops the horizons of all meters.
func pauseKeeps(meters meter.Set) (step store.Step) {
	for _, m := range meters.All {
		pause := store.RetentionChange{Meter: m.Number, Kind: store.PauseKeep}
		step.Meters = append(step.Meters, store.MeterChange{Retention: &pause})
	}
	return step
}
