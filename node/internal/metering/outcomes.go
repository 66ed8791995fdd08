package metering

import (
	"strings"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/query"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// Complete adds what concerns limits to the receipt of the event with an index.
func (c *Checked) Complete(r *oncelog.Receipt, event int, o *store.Outcome) {
	r.MeterRemoved = o.Refusal.Reason == meter.Unmeasured // even for a retry without limits
	if c.Limits == nil || len(c.Limits[event]) == 0 {
		return
	}
	if m := c.numbered(o.Refusal.Meter); m != nil {
		if r.Meter = m.Name; !r.MeterRemoved {
			r.Resets = m.Plan.WindowEnd(c.timestamps[event])
		}
	}
	rows := o.Totals
	for _, limit := range c.Limits[event] {
		var row string
		if row, rows, _ = strings.Cut(rows, ","); row == "" {
			continue
		}
		name := c.numbered(limit.Meter).Name
		total, left, balance := figuresOf(row, limit)
		r.Totals, r.Left = r.Totals.With(name, total), r.Left.With(name, left)
		if limit.OnBalance && o.IsRefused() {
			r.Balances = r.Balances.With(name, balance)
		}
	}
}

// figuresOf decodes one limit's part of [store.Outcome.Totals].
func figuresOf(row string, limit meter.Limit) (total, left, balance string) {
	total, rest, hasMore := strings.Cut(row, " ")
	if limit.OnBalance {
		left, balance, _ = strings.Cut(rest, " ")
		return total, left, balance
	}
	room := limit.Most.Minus(amountOf(total))
	if hasMore {
		room = room.Minus(amountOf(rest))
	}
	return total, room.String(), ""
}

func amountOf(sum string) query.Amount {
	amount, _ := query.ParseSum([]byte(sum)) // the state machine has written it
	return amount
}

// Verdict turns the outcome of the hold with an index into a grant, or the reason why there is none.
func (c *Checked) Verdict(key oncelog.Key, hold int, o *store.Outcome) (oncelog.Grant, error) {
	r := oncelog.Receipt{Key: key}
	c.Complete(&r, hold, o)
	var err error
	switch reason := o.Refusal.Reason; {
	case o.Duplicate:
		err = &oncelog.AlreadyStoredError{Key: key, ID: o.ID}
	case !o.IsRefused():
		return oncelog.Grant{Key: key, Totals: r.Totals, Left: r.Left}, nil
	case reason == meter.NotHoldable:
		err = &oncelog.ValidationError{What: "hold", Fields: []oncelog.FieldError{{
			Pointer: "/limits/" + r.Meter, Detail: "names a meter that has just been removed",
		}}}
	case reason == meter.OtherHolder:
		seconds := max(1, (uint64(o.HeldMillis)+999)/1000)
		err = &oncelog.AlreadyHeldError{Key: key, ExpiresIn: time.Duration(seconds) * time.Second}
	case reason == meter.OtherRows:
		err = oncelog.ErrOtherRows
	case reason == meter.TooManyHolds:
		err = oncelog.ErrTooManyHolds
	default: // the hold doesn't fit, or a publication with its key was refused
		err = &oncelog.OverLimitError{
			Key: key, Meter: r.Meter, Totals: r.Totals, Left: r.Left, Resets: r.Resets, Hold: reason == meter.NoRoom,
			MeterRemoved: r.MeterRemoved, Balances: r.Balances,
		}
	}
	return oncelog.Grant{}, err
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
