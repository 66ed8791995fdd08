package shipment

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"strconv"
	"time"
)

// An assigned id is 128 bits in hex, which identify the request, and the index of the record.
// pendingID takes its place until then, and is as long as the longest.
const (
	requestBytes = 16
	pendingID    = "00000000000000000000000000000000-499999"
)

// assignIDs gives an id to each record without one. body is the uncompressed request.
//
// The ids are derived from the body, so that a retry is stored once. But with a coarse clock, a
// program that logs the same line twice sends the same body twice. The ids are random then, because
// losing a line is worse than storing one twice.
//
// The format must not change: a retry may reach a node of another version.
func (s *Shipment) assignIDs(body []byte) {
	var prefix []byte
	events := s.events
	for i := range s.Results {
		r := &s.Results[i]
		if r.Fault != "" {
			continue
		}
		if r.EventID == "" {
			if prefix == nil {
				prefix = s.idPrefix(body)
			}
			r.EventID = string(strconv.AppendInt(prefix, int64(i), 10))
		}
		if !s.inParts {
			events[0].EventID = r.EventID
			events = events[1:]
		}
	}
}

// idPrefix returns the beginning of the assigned ids, with room for the rest.
func (s *Shipment) idPrefix(body []byte) []byte {
	var request [sha256.Size]byte
	if s.clock.isFine() {
		request = sha256.Sum256(body)
	} else {
		_, _ = rand.Read(request[:]) // it never fails
	}
	return append(hex.AppendEncode(make([]byte, 0, len(pendingID)), request[:requestBytes]), '-')
}

// Observe records a time that the request contains. It ignores the zero time.
func (s *Shipment) Observe(t time.Time) {
	c := &s.clock
	if t.IsZero() {
		return
	}
	if c.first.IsZero() {
		c.first = t
	}
	c.differs = c.differs || !t.Equal(c.first)
	c.fraction = c.fraction || t.Nanosecond() != 0
	c.subMillisecond = c.subMillisecond || t.Nanosecond()%int(time.Millisecond) != 0
}

// clock is what the times in a request reveal about their sender's clock.
type clock struct {
	first                             time.Time
	differs, fraction, subMillisecond bool
}

// isFine reports whether only a retry can have the same times. A sender can log twice within one
// millisecond, but once its clock has moved on, it can't log at the earlier time again.
func (c *clock) isFine() bool { return c.subMillisecond || c.differs && c.fraction }
