package httpapi

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"slices"
	"strings"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/access"
	"github.com/oncelog/oncelog/httpapi/internal/rejection"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// grantKey is the key of the sender's grant in the context of a request.
type grantKey struct{}

// withGrant returns ctx for a request whose sender has a grant. With nil, the sender may do
// everything.
func withGrant(ctx context.Context, g *access.Grant) context.Context {
	return context.WithValue(ctx, grantKey{}, g)
}

// grantOf returns the grant in the context of a request, or nil if there is none.
func grantOf(ctx context.Context) *access.Grant {
	g, _ := ctx.Value(grantKey{}).(*access.Grant)
	return g
}

// MayUse reports whether the sender of a request may use a topic. ctx is the context that a [Log] has received.
func MayUse(ctx context.Context, topic string) bool {
	g := grantOf(ctx)
	return g == nil || g.MayUse(topic)
}

// grantedLog limits a [Log]'s events and topics to what the grant in the context allows. Its other methods
// pass through, so the table of routes decides who reaches them.
type grantedLog struct{ Log }

// Publish implements [Publisher].
func (l grantedLog) Publish(ctx context.Context, events []oncelog.Event) ([]oncelog.Receipt, error) {
	return l.publishWithinRate(ctx, events, l.Log.Publish)
}

// Enqueue implements [Publisher].
func (l grantedLog) Enqueue(ctx context.Context, events []oncelog.Event) error {
	enqueue := func(ctx context.Context, events []oncelog.Event) ([]oncelog.Receipt, error) {
		return nil, l.Log.Enqueue(ctx, events)
	}
	_, err := l.publishWithinRate(ctx, events, enqueue)
	return err
}

// Events implements [Reader].
func (l grantedLog) Events(
	ctx context.Context, q oncelog.Query, c oncelog.Consistency,
) iter.Seq2[oncelog.Record, error] {
	limitToGrant(ctx, &q)
	return l.Log.Events(ctx, q, c)
}

// CheckRemoved implements [Reader].
func (l grantedLog) CheckRemoved(ctx context.Context, q oncelog.Query) error {
	limitToGrant(ctx, &q)
	return l.Log.CheckRemoved(ctx, q)
}

// checkNamedTopics returns an error if q names a topic that the grant in ctx doesn't allow, because the result would silently
// lack that topic. A prefix only asks for what the sender may see.
func checkNamedTopics(ctx context.Context, q *oncelog.Query) error {
	g := grantOf(ctx)
	if g == nil {
		return nil
	}
	named := q.Topics
	if len(named) == 0 {
		named = slices.DeleteFunc(slices.Clone(q.Allowed), func(pattern string) bool { return strings.HasSuffix(pattern, "*") })
	}
	for _, topic := range named {
		isSelected := q.Allowed == nil || q.Allowed.Match(topic)
		if isSelected && !g.MayUse(topic) {
			return newProblem(http.StatusForbidden, codeForbidden,
				"the token %q may not read the topic %q; leave that topic out, or use a token that has it", g.Name, topic)
		}
	}
	return nil
}

// limitToGrant makes q select only topics that the grant in ctx allows.
func limitToGrant(ctx context.Context, q *oncelog.Query) {
	g := grantOf(ctx)
	switch {
	case g == nil || g.Allowed() == nil:
	case q.Allowed == nil:
		q.Allowed = g.Allowed()
	default:
		q.Allowed = q.Allowed.And(g.Allowed())
	}
}

// Stats implements [Reader]. The total counts include all topics.
func (l grantedLog) Stats(ctx context.Context, c oncelog.Consistency) (oncelog.Stats, error) {
	stats, err := l.Log.Stats(ctx, c)
	if g := grantOf(ctx); g != nil {
		stats.Topics = slices.DeleteFunc(stats.Topics, func(t oncelog.TopicStats) bool { return !g.MayUse(t.Topic) })
	}
	return stats, err
}

type (
	firstPartKey struct{}
	laterPartKey struct{}
)

// asFirstPart returns the context for events whose admission also admits the rest of their request. They
// wait for the token's rate even if they look like settlements.
func asFirstPart(ctx context.Context) context.Context {
	return context.WithValue(ctx, firstPartKey{}, true)
}

// asLaterPart returns the context for more events of a request that was already admitted. They count
// toward the token's rate, but only the sender's next request has to wait for that.
func asLaterPart(ctx context.Context) context.Context {
	return context.WithValue(ctx, laterPartKey{}, true)
}

// admitted calls publish if the sender may publish all of the events now. Its error has a topic for [rejection.CauseOf].
func admitted(ctx context.Context, clock timekeeper, events []oncelog.Event, publish func() error) error {
	var first string
	if len(events) > 0 {
		first = strings.Clone(events[0].Topic) // publish may clear the events, whose memory must then be free
	}
	return rejection.OfEvents(withinGrant(ctx, clock, events, publish), events, first)
}

func withinGrant(ctx context.Context, clock timekeeper, events []oncelog.Event, publish func() error) error {
	g := grantOf(ctx)
	if g == nil {
		return publish()
	}
	if g.Denied() {
		return expiryError(clock, g)
	}
	if err := checkTopics(g, events); err != nil {
		return err
	}
	count := len(events)
	if ctx.Value(laterPartKey{}) != nil {
		g.Charge(count)
	} else if wait := g.Take(count); wait > 0 {
		return newRateError(g, wait)
	}
	err := publish()
	if errors.Is(err, oncelog.ErrQueueFull) || errors.Is(err, oncelog.ErrInvalid) {
		g.Return(count) // the server retries for streams and shippers, without the invalid events
	}
	return err
}

// checkTopics returns an error if g doesn't allow the topic of one of the events.
func checkTopics(g *access.Grant, events []oncelog.Event) error {
	var faults []oncelog.FieldError
	for i := range events {
		if !g.MayUse(events[i].Topic) && len(faults) < wire.MaxFaults {
			faults = append(faults, oncelog.FieldError{
				Pointer: fmt.Sprintf("/%d/topic", i),
				Detail:  fmt.Sprintf("the token %q may not publish to %q", g.Name, events[i].Topic),
			})
		}
	}
	return forbiddenTopics(faults)
}

// forbiddenTopics returns the error for topics that the sender may not use, or nil without any. It
// is also an [oncelog.ValidationError], so a stream rejects only the lines of these events.
func forbiddenTopics(faults []oncelog.FieldError) error {
	if len(faults) == 0 {
		return nil
	}
	e := newProblem(http.StatusForbidden, codeForbidden, "%s: %s", faults[0].Pointer, faults[0].Detail)
	e.Errors = faults
	return errors.Join(e, &oncelog.ValidationError{Fields: faults})
}
