package httpapi

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/access"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// ofConsumer returns a handler that calls h if the sender may use all topics of the consumer.
func (s *Server) ofConsumer(h handler) handler {
	return func(w http.ResponseWriter, r *http.Request) error {
		if err := s.checkConsumer(r); err != nil {
			return err
		}
		return h(w, r)
	}
}

func (s *Server) checkConsumer(r *http.Request) error {
	g := grantOf(r.Context())
	if g == nil || g.Allowed() == nil {
		return nil
	}
	return s.withTimeout(r, func(ctx context.Context) error {
		settings, err := s.cfg.Consumers.ConsumerSettings(ctx, r.PathValue("name"))
		if err != nil {
			return err
		}
		if !g.MayUseAll(settings.Topics) {
			return forbiddenConsumer(r, g)
		}
		return nil
	})
}

func forbiddenConsumer(r *http.Request, g *access.Grant) error {
	return newProblem(http.StatusForbidden, codeForbidden, "the consumer %q has topics that the token %q may not use",
		r.PathValue("name"), g.Name)
}

// consumers handles GET /consumers.
func (s *Server) consumers(w http.ResponseWriter, r *http.Request) error {
	return answerWith(s, w, r, func(ctx context.Context) ([]oncelog.Consumer, error) {
		all, err := s.cfg.Consumers.Consumers(ctx)
		if g := grantOf(r.Context()); g != nil {
			all = slices.DeleteFunc(all, func(c oncelog.Consumer) bool { return !g.MayUseAll(c.Topics) })
		}
		return all, err
	}, wire.AppendConsumers)
}

// consumer handles GET /consumers/{name}.
func (s *Server) consumer(w http.ResponseWriter, r *http.Request) error {
	return answerWith(s, w, r, func(ctx context.Context) (*oncelog.Consumer, error) {
		c, err := s.cfg.Consumers.Consumer(ctx, r.PathValue("name"))
		if err == nil {
			wire.SetWarnings(w.Header(), s.reviewKey(ctx, &c))
		}
		return &c, err
	}, wire.AppendConsumer)
}

// putConsumer handles PUT /consumers/{name}. Without a body, a new consumer gets the default
// settings.
func (s *Server) putConsumer(w http.ResponseWriter, r *http.Request) error {
	name := r.PathValue("name")
	if err := oncelog.CheckConsumerName(name); err != nil {
		return err
	}
	settings, err := readJSON(s, w, r, optional((*wire.Decoder).ConsumerSettings))
	if err != nil {
		return err
	}
	err = s.checkConsumer(r)
	isNew := errors.Is(err, oncelog.ErrNotFound)
	if err != nil && !isNew {
		return err
	}
	if g := grantOf(r.Context()); g != nil {
		if err := checkConsumerTopics(g, settings.Topics, isNew); err != nil {
			return err
		}
	}
	var c oncelog.Consumer
	var before oncelog.ConsumerSettings
	var narrowed *narrowing
	created, existed, status := false, false, http.StatusOK
	err = s.withTimeout(r, func(ctx context.Context) (err error) {
		before, err = s.cfg.Consumers.ConsumerSettings(ctx, name)
		existed = err == nil
		if existed {
			narrowed, err = s.findNarrowing(ctx, name, &before, &settings)
		}
		if err != nil && !errors.Is(err, oncelog.ErrNotFound) {
			return err
		}
		c, created, err = s.putConsumerAs(ctx, grantOf(r.Context()), name, settings)
		s.auditIfUnknown(r, err, "consumer made or changed", name)
		return asUnknown(err)
	})
	if err != nil {
		return err
	}
	if created {
		s.auditChange(r, "consumer made", name, "consumer", name)
		status = http.StatusCreated
	} else if !existed { // Another request has just created it, as when replicas start together.
		s.auditChange(r, "consumer made or changed", name, "consumer", name)
	} else if !slices.Equal(c.Topics, before.Topics) || c.Source != before.Source || !slices.Equal(c.Where, before.Where) {
		// Conditions can contain personal data, so the node's output only gets their number.
		s.auditChange(r, "the consumer gets other events", name, "consumer", name,
			"topics", c.Topics, "topics_before", before.Topics, "source", c.Source, "source_before", before.Source,
			"conditions", len(c.Where), "conditions_before", len(before.Where))
	}
	if existed && c.Delay != before.Delay {
		s.auditChange(r, "the consumer has another delay", name, "consumer", name, "delay", c.Delay, "delay_before", before.Delay)
	}
	var warnings []oncelog.Warning
	if narrowed != nil && !created {
		s.logNarrowing(r, narrowed)
		warnings = append(warnings, narrowed.warning())
	}
	if len(settings.Where) > 0 {
		selected := oncelog.Query{Allowed: c.Topics, Source: c.Source, Where: c.Where}
		warnings = append(warnings, s.review(r.Context(), oncelog.Aggregation{Query: selected}).Warnings()...)
	}
	wire.SetWarnings(w.Header(), append(warnings, s.reviewKey(r.Context(), &c)...))
	return answer(s, w, status, &c, wire.AppendConsumer)
}

// putConsumerAs creates or changes a consumer as far as g allows.
func (s *Server) putConsumerAs(
	ctx context.Context, g *access.Grant, name string, settings oncelog.ConsumerSettings,
) (oncelog.Consumer, bool, error) {
	if g == nil || g.May(access.Consume) {
		return s.cfg.Consumers.PutConsumer(ctx, name, settings)
	}
	c, created, err := s.cfg.Consumers.DefineConsumer(ctx, name, settings)
	if errors.Is(err, oncelog.ErrUnauthorized) {
		err = newProblem(http.StatusForbidden, codeForbidden,
			"%s, so it can't change the topics, source or conditions of the consumer %q, which could skip events",
			g.Denial(access.Consume), name)
	}
	return c, created, err
}

// checkConsumerTopics returns an error if g doesn't allow all topics that a consumer would get.
func checkConsumerTopics(g *access.Grant, topics oncelog.TopicPatterns, isNew bool) error {
	if topics == nil && isNew && !g.MayUseAll(nil) {
		return newProblem(http.StatusForbidden, codeForbidden,
			"/topics: the token %q may not use all topics: name those of the consumer", g.Name)
	}
	var faults []oncelog.FieldError
	for i, topic := range topics {
		if !g.MayUseAll(topics[i : i+1]) {
			detail := fmt.Sprintf("the token %q may not use %q", g.Name, topic)
			faults = append(faults, oncelog.FieldError{Pointer: fmt.Sprintf("/topics/%d", i), Detail: detail})
		}
	}
	return forbiddenTopics(faults)
}

// removeConsumer handles DELETE /consumers/{name}.
func (s *Server) removeConsumer(w http.ResponseWriter, r *http.Request) error {
	name := r.PathValue("name")
	err := s.withTimeout(r, func(ctx context.Context) error {
		return asUnknown(s.cfg.Consumers.RemoveConsumer(ctx, name))
	})
	s.auditIfUnknown(r, err, "consumer removed", name)
	if err != nil {
		return err
	}
	s.auditChange(r, "consumer removed", name, "consumer", name)
	w.WriteHeader(http.StatusNoContent)
	return nil
}

// seekConsumer handles POST /consumers/{name}/seek.
func (s *Server) seekConsumer(w http.ResponseWriter, r *http.Request) error {
	after, err := readJSON(s, w, r, (*wire.Decoder).Seek)
	if err != nil {
		return err
	}
	return answerWith(s, w, r, func(ctx context.Context) (*oncelog.Consumer, error) {
		c, err := s.cfg.Consumers.SeekConsumer(ctx, r.PathValue("name"), after)
		s.auditIfUnknown(r, err, "consumer moved", r.PathValue("name"))
		if err == nil {
			s.auditChange(r, "consumer moved", c.Name, "consumer", c.Name, "after", c.Done)
		}
		return &c, asUnknown(err)
	}, wire.AppendConsumer)
}

// ack handles POST /consumers/{name}/ack.
func (s *Server) ack(w http.ResponseWriter, r *http.Request) error {
	ack, err := readJSON(s, w, r, (*wire.Decoder).Ack)
	if err != nil {
		return err
	}
	return answerWith(s, w, r, func(ctx context.Context) (*wire.Acked, error) {
		acked, err := s.cfg.Consumers.Ack(ctx, r.PathValue("name"), ack)
		return &acked, asUnknown(err)
	}, wire.AppendAcked)
}

// claim handles POST /consumers/{name}/claim.
func (s *Server) claim(w http.ResponseWriter, r *http.Request) error {
	request, err := readJSON(s, w, r, (*wire.Decoder).ClaimRequest)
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
			return forbiddenConsumer(r, g)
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
	peerOf(r).start(r.Context(), cancel)
	claimed, err := s.cfg.Consumers.Claim(ctx, r.PathValue("name"), request)
	if err != nil && errors.Is(ctx.Err(), context.Canceled) {
		claimed, err = wire.Claimed{}, nil
	}
	if err == nil && claimed.Claim == 0 {
		err = context.Cause(s.cfg.Serving()) // "no events" would be wrong, because they go to another log
	}
	return claimed, asUnknown(err)
}

// deadLetters handles GET /consumers/{name}/dead. A response has at most about 1 MiB, and a link to
// the next one.
func (s *Server) deadLetters(w http.ResponseWriter, r *http.Request) error {
	if _, err := accept(r.Header, mediaJSON); err != nil {
		return err
	}
	p, err := newParams(r, "after", "limit")
	if err != nil {
		return err
	}
	q := oncelog.Query{Limit: math.MaxInt}
	if err := errors.Join(p.ids(&q), p.limit(&q)); err != nil {
		return err
	}
	sc := s.getScratch()
	defer s.putScratch(sc)
	text := append(sc.out[:0], '[')
	more := false
	err = s.withTimeout(r, func(ctx context.Context) (err error) {
		text, more, err = s.appendDeadLetters(ctx, text, r.PathValue("name"), &q)
		return err
	})
	if err != nil {
		return err
	}
	if more {
		p.values.Set("after", strconv.FormatUint(q.After, 10))
		w.Header()["Link"] = []string{"<?" + p.values.Encode() + `>; rel="next"`}
	}
	s.send(w, r, sc, append(text, ']'))
	return nil
}

// appendDeadLetters appends the dead letters that q selects by After and Limit, and advances After.
// It stops once it has appended pageBytes, and returns whether there are more.
func (s *Server) appendDeadLetters(
	ctx context.Context, dst []byte, name string, q *oncelog.Query,
) (_ []byte, more bool, err error) {
	const step = 16 // each can have the largest payload
	g := grantOf(ctx)
	for begin, count := len(dst), 0; ; {
		letters, err := s.cfg.Consumers.DeadLetters(ctx, name, q.After, step)
		if err != nil || len(letters) == 0 {
			return dst, false, err
		}
		for i := range letters {
			l := &letters[i]
			// The consumer may have had other topics before.
			if g != nil && l.Topic != "" && !g.MayUse(l.Topic) {
				q.After = l.ID
				continue
			}
			if count == q.Limit || len(dst) >= pageBytes {
				return dst, true, nil
			}
			if len(dst) > begin {
				dst = append(dst, ',')
			}
			dst = wire.AppendDeadLetter(dst, l)
			q.After = l.ID
			count++
		}
	}
}

// removeDeadLetter handles DELETE /consumers/{name}/dead/{id}.
func (s *Server) removeDeadLetter(w http.ResponseWriter, r *http.Request) error {
	id, err := eventID(r.PathValue("id"))
	if err != nil {
		return err
	}
	err = s.withTimeout(r, func(ctx context.Context) error {
		return asUnknown(s.cfg.Consumers.RemoveDeadLetter(ctx, r.PathValue("name"), id))
	})
	if err != nil {
		return err
	}
	s.audit(r).Info("dead letter removed", "consumer", r.PathValue("name"), "id", id)
	w.WriteHeader(http.StatusNoContent)
	return nil
}

// retryDeadLetters handles POST /consumers/{name}/dead/retry.
func (s *Server) retryDeadLetters(w http.ResponseWriter, r *http.Request) error {
	const action = "dead letters retried"
	ids, err := readJSON(s, w, r, (*wire.Decoder).Retry)
	if err != nil {
		return err
	}
	name := r.PathValue("name")
	return answerWith(s, w, r, func(ctx context.Context) (uint64, error) {
		retried, err := s.cfg.Consumers.RetryDeadLetters(ctx, name, ids)
		s.auditIfUnknown(r, err, action, name)
		if retried > 0 {
			s.auditChange(r, action, name, "consumer", name, "count", retried)
		}
		return retried, asUnknown(err)
	}, wire.AppendRetried)
}

// setPaused returns the handler of POST /consumers/{name}/pause or /consumers/{name}/resume. action is for the audit.
func (s *Server) setPaused(isPaused bool, action string) handler {
	return func(w http.ResponseWriter, r *http.Request) error {
		name := r.PathValue("name")
		return answerWith(s, w, r, func(ctx context.Context) (*oncelog.Consumer, error) {
			c, err := s.cfg.Consumers.PauseConsumer(ctx, name, isPaused)
			s.auditIfUnknown(r, err, action, name)
			if err == nil {
				s.auditChange(r, action, name, "consumer", name)
			}
			return &c, asUnknown(err)
		}, wire.AppendConsumer)
	}
}
