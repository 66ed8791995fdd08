package httpapi

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/access"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// checkConsumer returns an error unless the sender may use all topics of the consumer with a name.
func (s *Server) checkConsumer(ctx context.Context, name string) error {
	g := grantOf(ctx)
	if g == nil || g.Allowed() == nil {
		return nil
	}
	settings, err := s.cfg.Consumers.ConsumerSettings(ctx, name)
	if err != nil {
		return asUnavailable(err)
	}
	if !g.MayUseAll(settings.Topics) {
		return forbiddenConsumer(name, g)
	}
	return nil
}

func forbiddenConsumer(name string, g *access.Grant) error {
	return newProblem(http.StatusForbidden, codeForbidden, "the consumer %q has topics that the token %q may not use", name, g.Name)
}

// consumers handles GET /consumers.
func (s *Server) consumers(ctx context.Context, _ *call) ([]oncelog.Consumer, error) {
	all, err := s.cfg.Consumers.Consumers(ctx)
	if g := grantOf(ctx); g != nil {
		all = slices.DeleteFunc(all, func(c oncelog.Consumer) bool { return !g.MayUseAll(c.Topics) })
	}
	return all, err
}

// consumer handles GET /consumers/{name}.
func (s *Server) consumer(ctx context.Context, c *call) (wire.ConsumerDetails, error) {
	found, err := s.cfg.Consumers.Consumer(ctx, c.name)
	if err == nil {
		wire.SetWarnings(c.header, s.reviewKey(ctx, &found))
	}
	return wire.WithClaims(found), err
}

// job handles GET /consumers/{name}/events/{id}.
func (s *Server) job(ctx context.Context, c *call) (oncelog.Job, error) {
	id, err := eventID(c.PathValue("id"))
	if err != nil {
		return oncelog.Job{}, err
	}
	return s.cfg.Consumers.Job(ctx, c.name, id)
}

func validConsumerName(_ http.ResponseWriter, r *http.Request) error {
	return oncelog.CheckConsumerName(r.PathValue("name"))
}

// putConsumer handles PUT /consumers/{name}. Without a body, a new consumer gets the default
// settings.
func (s *Server) putConsumer(ctx context.Context, c *call, settings oncelog.ConsumerSettings) (none wire.ConsumerDetails, _ error) {
	// If one of the following reads fails, nothing can have changed.
	actions := c.actions
	c.actions = nil
	if err := s.checkPut(ctx, c.name, settings.Topics); err != nil {
		return none, err
	}
	var narrowed *narrowing
	before, err := s.settingsBefore(ctx, c.name, &settings)
	existed := err == nil
	if existed {
		narrowed, err = s.findNarrowing(ctx, c.name, &before, &settings)
	}
	if err != nil && !errors.Is(err, oncelog.ErrNotFound) {
		return none, asUnavailable(err)
	}
	if err := narrowed.check(ctx, c.Request); err != nil {
		return none, err
	}
	c.actions = actions
	after, created, err := s.putConsumerAs(ctx, grantOf(ctx), c.name, settings)
	if err != nil {
		return none, asUnknown(err)
	}
	if created {
		c.status, c.actions = http.StatusCreated, []string{"consumer made"}
	}
	// If it neither existed nor was created, another request has just created it, as when replicas start together.
	c.audit(created || !existed, "consumer", c.name)
	if existed && !created {
		s.auditSettings(c, &before, &after.ConsumerSettings)
	}
	if narrowed != nil && !created {
		s.logNarrowing(c.Request, narrowed)
	}
	var warnings []oncelog.Warning
	if len(settings.Where) > 0 {
		selected := oncelog.Query{Allowed: after.Topics, Source: after.Source, Where: after.Where}
		warnings = s.advise(c.Context(), oncelog.Aggregation{Query: selected})
	}
	wire.SetWarnings(c.header, append(warnings, s.reviewKey(c.Context(), &after)...))
	return wire.WithClaims(after), nil
}

// auditSettings records the changes of a consumer that affect which events its workers get, and when.
func (s *Server) auditSettings(c *call, before, after *oncelog.ConsumerSettings) {
	if !slices.Equal(after.Topics, before.Topics) || after.Source != before.Source || !slices.Equal(after.Where, before.Where) {
		// Conditions can contain personal data, so the node's output only gets their number.
		s.auditChange(c.Request, "the consumer gets other events", c.name, "consumer", c.name,
			"topics", after.Topics, "topics_before", before.Topics, "source", after.Source, "source_before", before.Source,
			"conditions", len(after.Where), "conditions_before", len(before.Where))
	}
	if after.Delay != before.Delay {
		s.auditChange(c.Request, "the consumer has another delay", c.name, "consumer", c.name, "delay", after.Delay, "delay_before", before.Delay)
	}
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

// checkPut returns an error unless the sender may use all topics that a consumer has, and all that it would get.
func (s *Server) checkPut(ctx context.Context, name string, topics oncelog.TopicPatterns) error {
	g := grantOf(ctx)
	err := s.checkConsumer(ctx, name)
	isNew := errors.Is(err, oncelog.ErrNotFound)
	if g == nil || err != nil && !isNew {
		return err
	}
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
func (s *Server) removeConsumer(ctx context.Context, c *call) (noContent, error) {
	err := s.cfg.Consumers.RemoveConsumer(ctx, c.name)
	c.audit(err == nil, "consumer", c.name)
	return noContent{}, asUnknown(err)
}

// seekConsumer handles POST /consumers/{name}/seek.
func (s *Server) seekConsumer(ctx context.Context, c *call, seek wire.Seek) (wire.ConsumerDetails, error) {
	moved, err := s.cfg.Consumers.SeekConsumer(ctx, c.name, uint64(*seek.After))
	c.audit(err == nil, "consumer", moved.Name, "after", moved.Done)
	return wire.WithClaims(moved), asUnknown(err)
}

// setPaused returns the function for POST /consumers/{name}/pause, or for /consumers/{name}/resume.
func (s *Server) setPaused(isPaused bool) func(context.Context, *call) (wire.ConsumerDetails, error) {
	return func(ctx context.Context, c *call) (wire.ConsumerDetails, error) {
		changed, err := s.cfg.Consumers.PauseConsumer(ctx, c.name, isPaused)
		c.audit(err == nil, "consumer", c.name)
		return wire.WithClaims(changed), asUnknown(err)
	}
}
