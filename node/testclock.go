package node

import (
	"crypto/rand"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/uuid"

	"github.com/oncelog/oncelog"
)

// A test clock stays within these years.
const firstTestYear, lastTestYear = 1970, 2200

// TestClock is a running clock that a test can move ahead. All nodes of the test's cluster share one, in
// [Config.TestClock]. Most tests get their clock from package clustertest. Its methods may be called from any goroutine.
//
// Unlike [Config.Clock], it also moves the log's own time, so holds, leases, events and keys expire. Timeouts, tokens
// and certificates stay on real time.
type TestClock struct {
	// The clock showed start when it was created, and all advances add up to skipped.
	start, created time.Time
	skipped        atomic.Int64
	// clusterName is random, which keeps the clock's nodes out of all other clusters.
	clusterName string
	warning     atomic.Pointer[string]

	// turn lets one advance run at a time. A mutex would stop the time inside synctest.Test.
	turn chan struct{}

	// mu guards nodes.
	mu sync.Mutex
	// nodes has each node whose directory began with this clock. A value is nil until its node has started.
	nodes map[uuid.UUID]*Node
}

// NewTestClock returns a clock that shows start now. That may be any time from 1970 to 2200.
func NewTestClock(start time.Time) (*TestClock, error) {
	start = start.UTC()
	if year := start.Year(); year < firstTestYear || year > lastTestYear {
		return nil, fmt.Errorf("a test clock must start between %d and %d, not in the year %d", firstTestYear, lastTestYear, year)
	}
	return &TestClock{
		start: start, created: time.Now(), clusterName: "temporary-" + rand.Text(),
		turn: make(chan struct{}, 1), nodes: make(map[uuid.UUID]*Node),
	}, nil
}

// Now returns the clock's time in UTC. It never decreases.
func (c *TestClock) Now() time.Time {
	return c.start.Add(time.Since(c.created) + time.Duration(c.skipped.Load()))
}

// testTick returns the source of the log's own time, or nil without a test clock. Both times then move equally, even
// without a leader, so the guards against wrong clocks see no jump, and each deadline has an exact date.
func (c Config) testTick() func() uint64 {
	clock := c.TestClock
	if clock == nil {
		return nil
	}
	return func() uint64 { return uint64(clock.Now().Sub(clock.start).Milliseconds()) }
}

// Warning describes the first event that had the machine's date instead of this clock's, or is "".
func (c *TestClock) Warning() string {
	if warning := c.warning.Load(); warning != nil {
		return *warning
	}
	return ""
}

// checkTestClock returns an [ErrConfig] if the settings don't allow their test clock. Call it before withDefaults.
func (c Config) checkTestClock() error {
	switch {
	case c.TestClock == nil:
		return nil
	case c.TestClock.turn == nil:
		return fmt.Errorf("%w: TestClock: create it with NewTestClock", ErrConfig)
	case c.Clock != nil, c.ClusterName != "", c.BackupTo != nil:
		return fmt.Errorf("%w: a node with a test clock can't have Clock, ClusterName or BackupTo", ErrConfig)
	}
	return nil
}

// admit accepts a temporary node, or a node that had this clock before. Advancing deletes data, so it goes by the
// node's id: a path could lead to other data by now.
func (c *TestClock) admit(n *Node) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	id := n.dir.Identity().NodeID
	if _, isKnown := c.nodes[id]; !isKnown && !n.config.Temporary {
		return fmt.Errorf("%w: %s didn't begin with this test clock; set Temporary, and use an empty directory",
			ErrConfig, n.config.DataDir)
	}
	c.nodes[id] = nil
	return nil
}

// add includes a node that is starting in all later advances.
func (c *TestClock) add(n *Node) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.nodes[n.group.Self] = n
}

// running returns the nodes that have started, and aren't stopping.
func (c *TestClock) running() []*Node {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.DeleteFunc(slices.Collect(maps.Values(c.nodes)), func(n *Node) bool { return n == nil || n.running.Err() != nil })
}

// warnOfRealDates logs one warning if the service under test still reads the machine's clock.
func (n *Node) warnOfRealDates(events []oncelog.Event) {
	c := n.config.TestClock
	if c == nil || c.Warning() != "" {
		return
	}
	now := c.Now()
	i := slices.IndexFunc(events, func(e oncelog.Event) bool {
		return time.Since(e.Timestamp).Abs() < time.Minute && now.Sub(e.Timestamp).Abs() > 24*time.Hour
	})
	if i < 0 {
		return
	}
	warning := fmt.Sprintf("an event in the topic %s has the real date, but the test clock shows %s, so the event "+
		"misses the test's allowances and windows; give your service the test clock's time",
		events[i].Topic, now.Format(time.DateOnly))
	if c.warning.CompareAndSwap(nil, &warning) {
		n.config.Logger.Warn("the service under test has the wrong time", "reason", warning)
	}
}
