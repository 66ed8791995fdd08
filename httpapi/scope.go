package httpapi

import (
	"context"
	"net/http"
)

// scope describes the topics that a route touches. It decides what a token with limited topics gets there.
type scope int

const (
	// allTopics refuses such a token.
	allTopics scope = iota
	// topicParameter refuses it unless it has the topic in the parameter "topic".
	topicParameter
	// consumerTopics refuses it unless it has all topics of the consumer in the path.
	consumerTopics
	// eventTopics leaves the check to [grantedLog], [admitted] and [Server.scan], through which all events pass.
	eventTopics
	// meterTopics leaves it to [grantedMeters].
	meterTopics
	// ownCheck leaves it to the handler, because the topics are in the body or in the result.
	ownCheck
	// noTopics means that the route reveals and changes nothing that belongs to a topic.
	noTopics
)

// checkScope returns an error unless the sender's token has the topics that a request touches.
func (s *Server) checkScope(r *http.Request, topics scope) error {
	g := grantOf(r.Context())
	if g == nil || g.Allowed() == nil {
		return nil
	}
	switch topics {
	case allTopics:
		return newProblem(http.StatusForbidden, codeForbidden, "the token %q may read some topics, and this tells of all", g.Name)
	case topicParameter:
		// The handler rejects an empty topic, and a second one.
		if topic := r.URL.Query().Get("topic"); topic != "" && !g.MayUse(topic) {
			return newProblem(http.StatusForbidden, codeForbidden, "the token %q may not publish to %q", g.Name, topic)
		}
	case consumerTopics:
		return s.withTimeout(r, func(ctx context.Context) error { return s.checkConsumer(ctx, r.PathValue("name")) })
	case eventTopics, meterTopics, ownCheck, noTopics:
	}
	return nil
}
