package ingest

import (
	"cmp"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/meter"
)

// SplitHolds is [SplitLimited] for valid holds. events has the event of each.
func SplitHolds(holds []oncelog.Hold, events []oncelog.Event, limits [][]meter.Limit, deadline time.Time) []*Piece {
	pieces := SplitLimited(events, limits, deadline)
	for _, p := range pieces {
		for _, h := range holds[:p.events] {
			// Rounding up makes sure that a hold never ends before its TTL.
			ttl := (cmp.Or(h.TTL, oncelog.DefaultHoldTTL) + time.Millisecond - 1) / time.Millisecond
			p.terms = p.terms.Append(meter.HolderOf(h.Holder), uint32(ttl))
		}
		holds = holds[p.events:]
	}
	return pieces
}

// SplitRelease returns the one piece that releases a hold. Its record only carries the key.
func SplitRelease(key oncelog.Key, holder string, deadline time.Time) []*Piece {
	// A release has the format of a hold with a TTL of 0. The other fields are placeholders that make
	// the record valid.
	pieces := Split([]oncelog.Event{{
		Topic: key.Topic, EventID: key.EventID, Timestamp: time.Unix(0, 0), Source: "-", Payload: []byte("{}"),
	}}, deadline)
	pieces[0].terms = meter.Terms(nil).Append(meter.HolderOf(holder), 0)
	return pieces
}
