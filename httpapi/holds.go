package httpapi

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/internal/rejection"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// Holds places and releases holds. The [Log] ends a hold when it publishes the hold's event.
type Holds interface {
	// PlaceHolds decides holds in order, and returns a result for each. Its errors are those of
	// [Publisher.Publish].
	PlaceHolds(ctx context.Context, holds []oncelog.Hold) ([]wire.HoldResult, error)
	// Release succeeds even if the holder has no hold with this key.
	Release(ctx context.Context, key oncelog.Key, holder string) error
	// NeededFields returns the fields of a payload that a meter needs.
	NeededFields(meter string) []string
	// FindSettlements returns a receipt for each event, without publishing any. Its status is
	// [oncelog.Stored] if the event would end an open hold, [oncelog.Duplicate] if it may be the retry of such
	// an event, and otherwise zero. If the log has never granted a hold, there are no receipts.
	FindSettlements(ctx context.Context, events []oncelog.Event) ([]oncelog.Receipt, error)
	// HasOpenHolds reports whether any settlement is still to come.
	HasOpenHolds() bool
}

// hold handles POST /holds.
func (s *Server) hold(w http.ResponseWriter, r *http.Request) error {
	decoded := false
	results, err := s.placeHolds(w, r, func(d *wire.Decoder, body []byte) ([]oncelog.Hold, error) {
		h, err := d.Hold(body)
		decoded = err == nil
		return []oncelog.Hold{h}, err
	})
	switch {
	case err != nil && decoded:
		return singleEventError(err)
	case err != nil:
		return err
	case results[0].Err != nil:
		return results[0].Err
	}
	g := &results[0].Grant
	s.write(w, http.StatusOK, jsonType, wire.AppendGrantWithFields(make([]byte, 0, 256), g, s.neededFields()(g)))
	return nil
}

// holdBatch handles POST /holds/batch.
func (s *Server) holdBatch(w http.ResponseWriter, r *http.Request) error {
	results, err := s.placeHolds(w, r, (*wire.Decoder).Holds)
	if err != nil {
		return err
	}
	for i := range results {
		if results[i].Err != nil {
			s.noteFailure(r, results[i].Err)
		}
	}
	body := wire.AppendHoldResults(make([]byte, 0, 256*len(results)), results, s.neededFields())
	s.write(w, http.StatusOK, jsonType, body)
	return nil
}

// neededFields returns a function that lists the fields that a grant's meters need, so that a client can
// check its settlement without the right to read meters. The function looks up each meter once.
func (s *Server) neededFields() func(*oncelog.HoldReceipt) []string {
	known := make(map[string][]string)
	return func(g *oncelog.HoldReceipt) (fields []string) {
		for meter := range g.Left.All() {
			if _, ok := known[meter]; !ok {
				known[meter] = s.log.NeededFields(meter)
			}
			fields = append(fields, known[meter]...)
		}
		slices.Sort(fields)
		return slices.Compact(fields)
	}
}

// placeHolds reads the holds of a request, and has them decided. It ignores Prefer: respond-async, because
// the caller needs the outcome before it does the work.
func (s *Server) placeHolds(
	w http.ResponseWriter, r *http.Request, decode func(*wire.Decoder, []byte) ([]oncelog.Hold, error),
) (results []wire.HoldResult, err error) {
	s.markLeader(w)
	if _, err := contentType(r.Header, mediaJSON); err != nil {
		return nil, err
	}
	if _, err := accept(r.Header, mediaJSON); err != nil {
		return nil, err
	}
	memory := reservation{budget: s.memory}
	defer memory.release()
	var holds []oncelog.Hold
	timeout, err := s.receive(w, r, &memory, func(in *requestBuffer) (err error) {
		holds, err = decode(&in.decoder, in.body)
		return in.blame(err)
	})
	if err != nil {
		return nil, err
	}
	ctx, cancel := startWork(r, timeout)
	defer cancel()
	err = admitted(ctx, s.log, wire.EventsOf(holds), func() error {
		results, err = s.log.PlaceHolds(ctx, holds)
		return asUnknown(err)
	})
	for i := range results {
		results[i].Err = rejection.InTopic(results[i].Err, holds[i].Topic)
	}
	return results, err
}

// release handles DELETE /holds. It doesn't count toward a token's rate, so that a client that is told to
// slow down can still give back what it holds.
func (s *Server) release(ctx context.Context, c *call) (none noContent, _ error) {
	p, err := newParams(c.Request, "topic", "event_id", "holder")
	if err != nil {
		return none, err
	}
	if n := len(p.values["topic"]); n > 1 {
		return none, badRequest("the parameter topic is given %d times", n)
	}
	key := oncelog.Key{Topic: p.values.Get("topic"), EventID: p.values.Get("event_id")}
	holder := p.values.Get("holder")
	if invalid, ok := errors.AsType[*oncelog.ValidationError](wire.CheckRelease(key, holder)); ok {
		fault := invalid.Fields[0]
		return none, badRequest("the parameter %s %s; a release needs the topic, event_id and holder of its hold",
			strings.TrimPrefix(fault.Pointer, "/"), fault.Detail)
	}
	return none, asUnknown(s.log.Release(ctx, key, holder))
}
