package metering

import (
	"errors"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/query"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// Complete adds what concerns limits to the receipt of the event with an index.
func (c *Checked) Complete(r *oncelog.Receipt, event int, o *store.Outcome) {
	r.MeterRemoved = o.Refusal.Reason == meter.Unmeasured // even for a retry without limits
	r.WindowExpired = o.Refusal.Reason == meter.Expired
	if c.Limits == nil || len(c.Limits[event]) == 0 {
		return
	}
	timestamp := c.events[event].timestamp
	if m := c.numbered(o.Refusal.Meter); m != nil {
		r.Meter = m.Name
		if !r.MeterRemoved && !r.WindowExpired {
			r.Resets = m.Plan.WindowEnd(timestamp)
		}
	}
	for limit, figures := range o.Figures(c.Limits[event]) {
		name := c.numbered(limit.Meter).Name
		r.Totals = r.Totals.With(name, figures.Total)
		r.Left = r.Left.With(name, figures.Left)
		if limit.OnBalance && o.IsRefused() {
			r.Balances = r.Balances.With(name, figures.Balance)
		}
	}
	if !r.Left.IsZero() {
		r.WindowEnds = c.windowEnds(c.Limits[event], timestamp)
	}
	if !r.Resets.IsZero() {
		r.RetryAt = c.retryAt(r, event)
	}
	// The state machine doesn't mark a repeated refusal. But the figures of a new one never have room.
	r.RefusedEarlier = o.Refusal.Reason == meter.OverLimit && c.hasRoom(r, event)
}

// hasRoom reports whether an event fits into what the meter that refused it has left.
func (c *Checked) hasRoom(r *oncelog.Receipt, event int) bool {
	i := slices.IndexFunc(c.Limits[event], func(limit meter.Limit) bool { return c.numbered(limit.Meter).Name == r.Meter })
	left, hasRow := query.ParseSum([]byte(r.Left.Of(r.Meter)))
	return i >= 0 && hasRow && meter.Fits(query.Amount{}, c.events[event].amounts[i], left)
}

// cachedEnds is the last result of windowEnds, with its arguments.
type cachedEnds struct {
	limits []meter.Limit
	second int64
	ends   oncelog.MeterTimes
}

// windowEnds returns when a timestamp's window ends in each of the limits' meters.
func (c *Checked) windowEnds(limits []meter.Limit, timestamp time.Time) (ends oncelog.MeterTimes) {
	// Windows end at whole seconds, so most events of a batch can share the result.
	isSameMeter := func(a, b meter.Limit) bool { return a.Meter == b.Meter }
	if c.last.second == timestamp.Unix() && slices.EqualFunc(c.last.limits, limits, isSameMeter) {
		return c.last.ends
	}
	for _, limit := range limits {
		m := c.numbered(limit.Meter)
		if end := m.Plan.WindowEnd(timestamp); !end.IsZero() {
			ends = ends.With(m.Name, end)
		}
	}
	c.last = cachedEnds{limits, timestamp.Unix(), ends}
	return ends
}

// retryAt returns [oncelog.Receipt.RetryAt] for an event that a meter with windows has refused. The state machine
// only names the first limit that is exceeded, so the others follow from what they have left.
func (c *Checked) retryAt(r *oncelog.Receipt, event int) time.Time {
	// The meter that refused always counts, although the figures of a repeated refusal may have room by now.
	latest := r.Resets
	for i, limit := range c.Limits[event] {
		name, amount := c.numbered(limit.Meter).Name, c.events[event].amounts[i]
		left, hasRow := query.ParseSum([]byte(r.Left.Of(name)))
		if !hasRow || meter.Fits(query.Amount{}, amount, left) {
			continue
		}
		end := r.WindowEnds.Of(name)
		if end.IsZero() || amount.Exceeds(limit.Most) {
			return time.Time{}
		}
		if end.After(latest) {
			latest = end
		}
	}
	return latest
}

// Verdict turns the outcome of the hold with an index into a grant, or the reason why there is none.
func (c *Checked) Verdict(key oncelog.Key, hold int, o *store.Outcome) (oncelog.HoldReceipt, error) {
	r := oncelog.Receipt{Key: key}
	c.Complete(&r, hold, o)
	var err error
	switch reason := o.Refusal.Reason; {
	case o.Duplicate:
		err = &oncelog.AlreadyStoredError{Key: key, ID: o.ID, Erased: o.Erased}
	case !o.IsRefused():
		return oncelog.HoldReceipt{Key: key, Totals: r.Totals, Left: r.Left, WindowEnds: r.WindowEnds}, nil
	case reason == meter.NotHoldable:
		err = &oncelog.ValidationError{What: "hold", Check: oncelog.FailedLimits, Fields: []oncelog.FieldError{{
			Pointer: "/limits/" + r.Meter, Detail: "names a meter that has just been removed or changed",
		}}}
	case reason == meter.Expired: // this includes a key whose event was refused for that reason
		err = &oncelog.ValidationError{What: "hold", Check: oncelog.FailedLimits, Fields: []oncelog.FieldError{{
			Pointer: "/limits/" + r.Meter, Detail: windowHasExpired,
		}}}
	case reason == meter.OtherHolder:
		seconds := max(1, (uint64(o.HeldMillis)+999)/1000)
		err = &oncelog.AlreadyHeldError{Key: key, ExpiresIn: time.Duration(seconds) * time.Second}
	case reason == meter.OtherRows:
		err = oncelog.ErrOtherRows
	case reason == meter.TooManyHolds:
		err = oncelog.ErrTooManyHolds
	default: // the hold doesn't fit, or a publication with its key was refused
		r.Status = oncelog.Refused
		over, _ := errors.AsType[*oncelog.OverLimitError](r.Err())
		over.Hold = reason == meter.NoRoom
		err = over
	}
	return oncelog.HoldReceipt{}, err
}

// numbered returns the meter with a number, or nil.
func (c *Checked) numbered(number uint32) *meter.State {
	for i := range c.meters {
		if c.meters[i].Number == number {
			return &c.meters[i]
		}
	}
	return nil
}
