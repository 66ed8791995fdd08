// Package lostreply withholds the response to a request whose events a test node has stored. It serves both
// "oncelog serve --temporary" and package clustertest.
package lostreply

import (
	"context"
	"maps"
	"net/http"
	"slices"
	"sync"

	"github.com/oncelog/oncelog"
)

// Losses has the replies that a test wants to lose. The zero value has none. It's safe for concurrent use.
type Losses struct {
	// mu guards pending, which is in the order of the calls of Add.
	mu      sync.Mutex
	pending []*loss
}

// loss is one reply to lose. If topic is "", any request that publishes events can take it.
type loss struct{ topic string }

// Rules has what differs between the kinds of nodes for tests.
type Rules struct {
	// AgentPrefix begins the User-Agent of the clients that get an error instead of a broken connection.
	AgentPrefix string
	// IsShared lets requests that overlap share one loss. Otherwise, a client that hedges a slow request gets its
	// receipt after all.
	IsShared bool
}

// Add loses one more reply: that of the next request with an event of this topic, or of any topic for "".
func (l *Losses) Add(topic string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.pending = append(l.pending, &loss{topic})
}

// Pending returns the topic of each reply that is still to be lost.
func (l *Losses) Pending() (topics []string) {
	for _, pending := range l.snapshot() {
		topics = append(topics, pending.topic)
	}
	return topics
}

func (l *Losses) snapshot() []*loss {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.pending)
}

// take reports whether a request loses its reply, given the losses that match its events.
func (l *Losses) take(matching []*loss, rules Rules) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, candidate := range matching {
		if i := slices.Index(l.pending, candidate); i >= 0 {
			l.pending = slices.Delete(l.pending, i, i+1)
			return true
		}
		// Another request has taken this loss since this one began.
		if rules.IsShared {
			return true
		}
	}
	return false
}

// Serve lets api handle a request, and loses the reply if the test has asked for that. A request that fails keeps its reply.
func (l *Losses) Serve(w http.ResponseWriter, r *http.Request, api http.Handler, rules Rules) {
	candidates := l.snapshot()
	if r.Method != http.MethodPost || len(candidates) == 0 {
		api.ServeHTTP(w, r)
		return
	}
	published := &published{topics: make(map[string]bool)}
	reply := &replyWriter{
		ResponseWriter: w, status: http.StatusOK, isLive: r.ContentLength < 0,
		takeLoss: func() bool { return l.take(published.matching(candidates), rules) },
	}
	reply.serve(api, r.WithContext(context.WithValue(r.Context(), publishedKey{}, published)))
	if reply.isLost() {
		reply.breakOff(r, rules)
		return
	}
	_ = reply.sendHeld() // An error means that the client is gone.
}

// published has the topics of the events that a request has published so far.
type published struct {
	// mu guards topics.
	mu     sync.Mutex
	topics map[string]bool
}

type publishedKey struct{}

// Prepare returns the function to call once the request of ctx has published these events, and before it writes their
// results. It reads the topics now, because the log may clear the events. A request that never calls the function, such
// as a hold or a dry run, keeps its reply.
func Prepare(ctx context.Context, events []oncelog.Event) (notePublished func()) {
	p, ok := ctx.Value(publishedKey{}).(*published)
	if !ok {
		return func() {}
	}
	topics := make(map[string]bool)
	for i := range events {
		topics[events[i].Topic] = true
	}
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		maps.Copy(p.topics, topics)
	}
}

// matching returns the candidates that the request can take. Those without a topic come last, because any other
// request can take them too.
func (p *published) matching(candidates []*loss) []*loss {
	p.mu.Lock()
	defer p.mu.Unlock()
	var named, unnamed []*loss
	for _, c := range candidates {
		switch {
		case p.topics[c.topic]:
			named = append(named, c)
		case c.topic == "" && len(p.topics) > 0:
			unnamed = append(unnamed, c)
		}
	}
	return append(named, unnamed...)
}
