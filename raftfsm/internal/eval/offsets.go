package eval

import (
	"encoding/binary"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
)

// Offset is a zone's offset from UTC after a point in time. Both are in seconds.
type Offset struct {
	From    int64 `json:"from"`
	Seconds int32 `json:"seconds"`
}

// OffsetsOf returns all offsets that a zone has in the years of valid timestamps, in order. Machines
// can have different rules for a zone, but they agree on the zone that [ZoneOf] makes of this list.
func OffsetsOf(zone *time.Location) []Offset {
	const day = 24 * time.Hour
	t := time.Date(oncelog.MinYear, 1, 1, 0, 0, 0, 0, time.UTC).Add(-7 * day)
	end := time.Date(oncelog.MaxYear+1, 1, 7, 0, 0, 0, 0, time.UTC)
	offsets := []Offset{{t.Unix(), int32(offsetAt(t, zone) / time.Second)}}
	// No zone changes its offset twice in a day.
	for ; t.Before(end); t = t.Add(day) {
		next := int32(offsetAt(t.Add(day), zone) / time.Second)
		if next != offsets[len(offsets)-1].Seconds {
			offsets = append(offsets, Offset{offsetChange(t, t.Add(day), zone).Unix(), next})
		}
	}
	return offsets
}

// ZoneOf returns the zone with the offsets that [OffsetsOf] has returned.
func ZoneOf(name string, offsets []Offset) (*time.Location, error) {
	if len(offsets) == 0 {
		return nil, errors.New("a zone without offsets")
	}
	// Package time only builds a zone from the format of RFC 8536. There, each change refers to a type
	// of local time by a one-byte index, and the first type also applies before the first change.
	var types []int32
	var times, indexes []byte
	for _, o := range offsets {
		i := slices.Index(types, o.Seconds)
		if i < 0 {
			i = len(types)
			types = append(types, o.Seconds)
		}
		times = binary.BigEndian.AppendUint64(times, uint64(o.From))
		indexes = append(indexes, byte(i))
	}
	if len(types) > math.MaxUint8 {
		return nil, errors.New("a zone with too many different offsets")
	}
	header := func(changes, types, names int) []byte {
		h := append([]byte("TZif2"), make([]byte, 15+3*4)...) // padding, and three counts that are 0
		for _, count := range []int{changes, types, names} {
			h = binary.BigEndian.AppendUint32(h, uint32(count))
		}
		return h
	}
	data := slices.Concat(header(0, 0, 0), header(len(offsets), len(types), 1), times, indexes) // version 1 is empty
	for _, seconds := range types {
		data = append(binary.BigEndian.AppendUint32(data, uint32(seconds)), 0, 0) // no summer time, no abbreviation
	}
	return time.LoadLocationFromTZData(name, append(data, 0))
}
