package httpapi

import (
	"net/http"
	"strconv"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/pin"
)

// logHeader names the log that the ids of a response belong to. A client sends it back as the
// parameter log, or in the same header.
const logHeader = "Oncelog-Log"

// placeOf returns the place where a query begins.
func placeOf(r *http.Request, p params, q *oncelog.Query) pin.Place {
	at := pin.Place{Log: r.Header.Get(logHeader), Read: q.After}
	if log, given := p.value("log"); given {
		at.Log = log
	}
	if q.Order.IsByTime() {
		at.Read = q.From.ID
	}
	at.Seen = at.Read
	if q.Order != oncelog.ByID && q.Before > 0 {
		at.Seen = max(at.Read, q.Before-1)
	}
	return at
}

// checkPlace returns an error unless the client can continue at a place. It also names the log to the
// client, in the header of the response and in the parameters of the next link. newest is the id of
// the newest event. Unless c is Stale, the node must be up to date before the call.
func (s *Server) checkPlace(h http.Header, p params, at pin.Place, newest uint64, c oncelog.Consistency) error {
	lineage := s.cfg.Lineage()
	if err := lineage.Check(at, c); err != nil {
		return err
	}
	if own := lineage.Own(); own != "" {
		h[logHeader] = []string{own}
		p.values.Set("log", own)
	}
	// A node that isn't up to date can't tell whether the client is ahead of the log.
	if at.Read > newest && c == oncelog.Linearizable {
		return lineage.AheadError(newest, at.Read)
	}
	return nil
}

// tellEpoch serves "Prefer: epoch", for a client that keeps a state computed from events. Such a state is outdated
// once the epoch changes, and current once it has reached the newest event.
//
// Call it after the node has caught up, and before it reads the events. The epoch then includes every acknowledged
// erasure, and never the erasure of an event in the response.
func (s *Server) tellEpoch(h http.Header, r *http.Request, newest uint64) {
	if !prefers(r.Header, "epoch") {
		return
	}
	h["Oncelog-Epoch"] = []string{s.log.Epoch()}
	h["Oncelog-Newest"] = []string{strconv.FormatUint(newest, 10)}
}
