package httpapi

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/internal/conns"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// ack handles POST /consumers/{name}/ack.
func (s *Server) ack(ctx context.Context, c *call, ack wire.Ack) (wire.Acked, error) {
	acked, err := s.cfg.Consumers.Ack(ctx, c.name, ack)
	return acked, asUnknown(err)
}

// claim handles POST /consumers/{name}/claim.
func (s *Server) claim(w http.ResponseWriter, r *http.Request) error {
	request, err := readJSON(s, w, r, wire.DecodeRequest[wire.ClaimRequest])
	if err != nil {
		return err
	}
	claimed, err := s.takeClaim(r, request)
	if err != nil {
		return err
	}
	if g := grantOf(r.Context()); g != nil {
		if g.Denied() {
			return expiryError(s.log, g)
		}
		// The consumer may have been given more topics since they were checked.
		if slices.ContainsFunc(claimed.Events, func(e oncelog.Delivery) bool { return !g.MayUse(e.Topic) }) {
			return forbiddenConsumer(r.PathValue("name"), g)
		}
	}
	sc := s.getScratch()
	defer s.putScratch(sc)
	s.send(w, r, sc, wire.AppendClaimed(sc.out[:0], &claimed))
	return nil
}

// send sends a response that may be long.
func (s *Server) send(w http.ResponseWriter, r *http.Request, sc *scratch, text []byte) {
	out := s.newChunkWriter(w, r, jsonType, nil)
	out.buf = text
	out.finish()
	sc.out = out.buf
}

// takeClaim returns the events for a worker. It waits for events only after the ack was applied and
// nothing was found. So the wait can end at any time, with an empty response.
func (s *Server) takeClaim(r *http.Request, request wire.ClaimRequest) (claimed wire.Claimed, err error) {
	timeout, err := s.timeout(r.Header)
	if err != nil {
		return claimed, err
	}
	wait := request.Wait
	if wait > 0 {
		if !s.waitingReaders.enter() {
			return claimed, tooManyReaders()
		}
		defer s.waitingReaders.leave()
	}
	ctx, cancel := startWork(r, timeout)
	defer cancel()
	request.Wait = 0
	claimed, err = s.cfg.Consumers.Claim(ctx, r.PathValue("name"), request)
	if err != nil || claimed.Claim > 0 || wait == 0 {
		return claimed, asUnknown(err)
	}
	request.Wait = wait
	request.Ack = nil
	return s.awaitClaim(r, request, timeout)
}

// awaitClaim waits until there are events for a worker. It ends when the client disconnects or
// closes its sending side, when its token ends, when the log rejects requests, and when the node
// stops. If the worker was given events just before that, it gets them again with its next claim.
func (s *Server) awaitClaim(
	r *http.Request, request wire.ClaimRequest, timeout time.Duration,
) (wire.Claimed, error) {
	ctx, cancel := context.WithTimeout(r.Context(), timeout+request.Wait)
	defer cancel()
	defer context.AfterFunc(s.stopping, cancel)()
	defer s.afterFence(oncelog.Linearizable, func(error) { cancel() })()
	if g := grantOf(ctx); g != nil {
		defer g.AfterEnd(cancel)()
	}
	conns.PeerOf(r).Start(r.Context(), cancel)
	claimed, err := s.cfg.Consumers.Claim(ctx, r.PathValue("name"), request)
	if err != nil && errors.Is(ctx.Err(), context.Canceled) {
		claimed, err = wire.Claimed{}, nil
	}
	if err == nil && claimed.Claim == 0 {
		err = context.Cause(s.cfg.Serving()) // "no events" would be wrong, because they go to another log
	}
	return claimed, asUnknown(err)
}
