package access

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/oncelog/oncelog"
)

// ErrEnded means that a token is unknown, was revoked, or has expired.
var ErrEnded = errors.New("the token is not known here, or no longer")

// Grant is what the sender of a request may do.
type Grant struct {
	Token
	// valid ends when the token is revoked.
	valid context.Context
	known func() bool // see NewRootToken
	end   context.CancelFunc

	// mu guards balance, the number of events that may still be published, as of the time counted.
	// It can be negative.
	mu      sync.Mutex
	balance float64
	counted time.Time
}

var allTopics = oncelog.TopicPatterns{"*"}

// NewRoot returns a grant that allows everything until valid ends.
func NewRoot(valid context.Context) *Grant {
	return &Grant{Token: Token{Settings: Settings{Name: "root", Can: []Right{Admin}, Topics: allTopics}}, valid: valid}
}

// NewRootToken returns the grant of a root token. known reports whether the token is still
// accepted. This can be the case even after valid has ended, which happens when the cluster drops
// any of its secrets.
func NewRootToken(valid context.Context, known func() bool) *Grant {
	g := NewRoot(valid)
	g.known = known
	return g
}

// Denied reports whether a request in progress must be rejected because its token is no longer
// accepted.
func (g *Grant) Denied() bool { return g.Ended() && (g.known == nil || !g.known()) }

// IsRoot reports whether the grant belongs to a root token, which isn't in the log.
func (g *Grant) IsRoot() bool { return g.ID == "" }

func newGrant(t Token) *Grant {
	g := &Grant{Token: t, balance: float64(t.Rate), counted: time.Now()}
	g.valid, g.end = context.WithCancel(context.Background())
	return g
}

// unlessExpired returns g, or nil if the token has expired.
func (g *Grant) unlessExpired() *Grant {
	if g == nil || g.expired() {
		return nil
	}
	return g
}

func (g *Grant) expired() bool { return !g.IsRoot() && !time.Now().Before(g.Expires) }

// Ended reports whether the token was revoked or has expired.
func (g *Grant) Ended() bool { return g.valid.Err() != nil || g.expired() }

// EndError returns the reason why a token is rejected: it has expired, or isn't known any longer.
func (g *Grant) EndError() error {
	if g.expired() {
		return fmt.Errorf("the token %q expired on %s", g.Name, g.Expires.UTC().Format(time.DateOnly))
	}
	return ErrEnded
}

// AfterEnd calls f when the token is revoked or expires, unless stop was called before. Each caller
// gets its own deadline, because the clock may have been set since the node learned about the
// token.
func (g *Grant) AfterEnd(f func()) (stop func()) {
	ctx, cancel := g.valid, func() {}
	if !g.IsRoot() {
		ctx, cancel = context.WithDeadline(g.valid, g.Expires)
	}
	forget := context.AfterFunc(ctx, f)
	return func() {
		forget()
		cancel()
	}
}

// May reports whether the token has a right.
func (g *Grant) May(r Right) bool {
	return slices.Contains(g.Can, r) || slices.Contains(g.Can, Admin) || r == Read && slices.Contains(g.Can, Define)
}

// Denial returns the message for a token that doesn't have a right.
func (g *Grant) Denial(r Right) string {
	return fmt.Sprintf("the token %q may %s, not %s", g.Name, join(g.Can), r)
}

// Allowed returns the topics that the token may use, or nil for all.
func (g *Grant) Allowed() oncelog.TopicPatterns {
	if g.hasAllTopics() {
		return nil
	}
	return g.Topics
}

// MayUse reports whether the token may use a topic.
func (g *Grant) MayUse(topic string) bool {
	allowed := g.Allowed()
	return allowed == nil || allowed.Match(topic)
}

// MayUseAll reports whether the token may use all topics of a consumer. A consumer without patterns
// has all topics of the log.
func (g *Grant) MayUseAll(topics oncelog.TopicPatterns) bool {
	allowed := g.Allowed()
	return allowed == nil || len(topics) > 0 && !slices.ContainsFunc(topics, func(pattern string) bool {
		return !slices.Contains(allowed.And(oncelog.TopicPatterns{pattern}), pattern)
	})
}

// Take counts events that are about to be published. If the token has already published too many,
// it doesn't count them, and returns how long the sender must wait. A large batch may exceed the
// rate, and the next one then has to wait longer.
func (g *Grant) Take(events int) (wait time.Duration) {
	if g.Rate == 0 {
		return 0
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	now, rate := time.Now(), float64(g.Rate)
	g.balance = min(rate, g.balance+now.Sub(g.counted).Seconds()*rate)
	g.counted = now
	if g.balance <= 0 {
		return time.Duration((1 - g.balance) / rate * float64(time.Second))
	}
	g.balance -= float64(events)
	return 0
}

// Charge counts more events of a request that Take has already let through.
func (g *Grant) Charge(events int) { g.Return(-events) }

// Return undoes a call of Take or Charge whose events were not published.
func (g *Grant) Return(events int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.balance += float64(events)
}
