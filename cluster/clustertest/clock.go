package clustertest

import (
	"time"

	"github.com/oncelog/oncelog/node"
)

// WithClock gives the cluster a test clock that starts at a date, which may be in the past. The clock keeps running,
// and [Cluster.Advance] moves it ahead. The service under test must take its timestamps from [Cluster.Now].
func WithClock(start time.Time) Option { return func(s *settings) { s.start = &start } }

func (c *Cluster) startClock() {
	c.t.Helper()
	if c.settings.start == nil {
		return
	}
	clock, err := node.NewTestClock(*c.settings.start)
	c.must(err)
	c.clock = clock
}

// Now returns the time of the test clock, or time.Now without [WithClock]. It's safe for concurrent use.
func (c *Cluster) Now() time.Time {
	if c.clock == nil {
		return time.Now()
	}
	return c.clock.Now()
}

// Advance lets d pass on the test clock. When it returns, everything that was due has happened: months are closed,
// allowances, holds and leases have expired, and retention has removed old events. It needs a majority of the nodes.
func (c *Cluster) Advance(d time.Duration) {
	c.t.Helper()
	c.prepareAdvance()
	c.must(c.clock.Advance(c.ctx, d))
}

// AdvanceTo is like [Cluster.Advance] with a target. A target in the past moves nothing.
func (c *Cluster) AdvanceTo(t time.Time) {
	c.t.Helper()
	c.prepareAdvance()
	c.must(c.clock.AdvanceTo(c.ctx, t))
}

func (c *Cluster) prepareAdvance() {
	c.t.Helper()
	if c.clock == nil {
		c.t.Fatal("clustertest: the cluster has no test clock; pass WithClock to Start")
	}
	c.Leader() // fails immediately without a majority
}
