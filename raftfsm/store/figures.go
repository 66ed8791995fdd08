package store

import (
	"iter"
	"strings"

	"github.com/oncelog/oncelog/raftfsm/internal/eval"
	"github.com/oncelog/oncelog/raftfsm/meter"
)

// This file encodes and decodes [Outcome.Totals]. The leader sends that text to other nodes, so it's a format.
// It has a part for each of the event's limits, with commas between the parts:
//
//	(empty)              the meter is gone, or doesn't count the event
//	TOTAL                a plain meter
//	TOTAL HELD           a plain meter whose row has open holds
//	TOTAL LEFT BALANCE   a balance
//
// The encoder and the decoder agree on whether a part is a balance's, because a limit names its meter by a number that
// is never used again.

// Figures describes the row of one limit after an event or a hold. The numbers are exact decimals.
type Figures struct {
	// Total is the row's total, and Left what the limit still allows next to the open holds.
	Total, Left string
	// Balance is empty for a plain meter.
	Balance string
}

// encodeFigures returns [Outcome.Totals] for the current event.
func (t *meterTxn) encodeFigures(limits []meter.Limit) string {
	var buffer [128]byte
	text := buffer[:0]
	for i, limit := range limits {
		if i > 0 {
			text = append(text, ',')
		}
		m := t.find(limit.Meter)
		// A meter has no row for an event that it doesn't count. The comma stays, because the parts are
		// matched with the limits by their position.
		if m == nil || m.row == nil {
			continue
		}
		text = t.total(m.row).AppendTo(text)
		if held := t.held(m.row); m.IsBalance() {
			b, timestamp := t.balance(m.row)
			text = b.Room(limit.Most, timestamp).Minus(held).AppendTo(append(text, ' '))
			text = b.Room(eval.Amount{}, timestamp).AppendTo(append(text, ' '))
		} else if held.Exceeds(eval.Amount{}) {
			text = held.AppendTo(append(text, ' '))
		}
	}
	return string(text)
}

// Figures yields the event's limits with their figures. It skips limits that have none.
func (o *Outcome) Figures(limits []meter.Limit) iter.Seq2[meter.Limit, Figures] {
	return func(yield func(meter.Limit, Figures) bool) {
		rest := o.Totals
		for _, limit := range limits {
			var part string
			part, rest, _ = strings.Cut(rest, ",")
			if part != "" && !yield(limit, decodeFigures(part, limit)) {
				return
			}
		}
	}
}

func decodeFigures(part string, limit meter.Limit) Figures {
	total, rest, hasMore := strings.Cut(part, " ")
	// What a balance has left depends on its allowances, so it can't be derived from the total as below.
	if limit.OnBalance {
		left, balance, _ := strings.Cut(rest, " ")
		return Figures{Total: total, Left: left, Balance: balance}
	}
	left := limit.Most.Minus(decodeFigure(total))
	if hasMore {
		left = left.Minus(decodeFigure(rest))
	}
	return Figures{Total: total, Left: left.String()}
}

func decodeFigure(text string) eval.Amount {
	amount, _ := eval.ParseSum([]byte(text)) // encodeFigures has written it
	return amount
}
