package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/loadgen"
)

// errElection means that the leader changed during a trial.
var errElection = errors.New("there was an election")

// trial is one run of a case.
type trial struct {
	// events and seed are the benchmark's.
	events int64
	seed   uint64
	// nodes are the nodes that client sends requests to, and targets are their URLs.
	nodes   []*cluster.Node
	targets []string
	client  *client.Client
	leader  *cluster.Node
	before  oncelog.Stats
}

// workload returns the given share of the benchmark's events. They start where the log's events
// end, so all of them are new.
func (t *trial) workload(share int64) loadgen.Workload {
	w := loadgen.DefaultWorkload()
	w.Events = t.events / share
	w.Seed = t.seed
	w.Start = w.Start.Add(time.Duration(t.before.Received) * time.Millisecond)
	return w
}

// follower returns a follower if nodes has one, or else the leader.
func (t *trial) follower() *cluster.Node {
	if i := slices.IndexFunc(t.nodes, func(n *cluster.Node) bool { return n != t.leader }); i >= 0 {
		return t.nodes[i]
	}
	return t.leader
}

// measure runs a case. If the leader changes while it runs, measure tries again, up to five times
// in total.
func (b *benchmark) measure(ctx context.Context, c Case) (r Round, err error) {
	const attempts = 5
	for range attempts {
		r, err = b.attempt(ctx, c)
		if !errors.Is(err, errElection) {
			return r, err
		}
		b.report.Elections++
		b.say("%s is measured again: %v", c.Name, err)
	}
	return r, err
}

// attempt runs a case once. All nodes have the same applied index before and after it.
func (b *benchmark) attempt(ctx context.Context, c Case) (Round, error) {
	t, err := b.prepare(ctx, c.audience)
	if err != nil {
		return Round{}, err
	}
	before, err := b.use()
	if err != nil {
		return Round{}, err
	}
	m, err := c.run(ctx, t)
	if err != nil {
		return Round{}, err
	}
	stats, err := b.WaitCaughtUp(ctx)
	if err != nil {
		return Round{}, err
	}
	after, err := b.use()
	if err != nil {
		return Round{}, err
	}
	if err := t.check(m, stats); err != nil {
		return Round{}, err
	}
	r := m.Round
	r.LogEvents = t.before.Unique
	r.PerSecond = float64(r.Count) / r.Seconds
	r.addUse(t.leader.Name(), before, after)
	return r, nil
}

// prepare finds the leader and selects the nodes that the case sends requests to.
func (b *benchmark) prepare(ctx context.Context, whom audience) (*trial, error) {
	lead, err := b.Leader(ctx)
	if err != nil {
		return nil, err
	}
	t := &trial{events: b.options.Events, seed: b.options.Seed, leader: lead}
	for _, n := range b.Nodes() {
		if whom == askAll || (whom == askLeader) == (n == lead) {
			t.nodes = append(t.nodes, n)
			t.targets = append(t.targets, n.URL())
		}
	}
	if t.client, err = b.clientOf(t.targets); err != nil {
		return nil, err
	}
	// Unlike a node's own client, this one retries. On a busy machine, there may be an election.
	if t.before, err = t.client.Stats(ctx, oncelog.Linearizable); err != nil {
		return nil, err
	}
	now, err := b.Leader(ctx)
	if err != nil {
		return nil, err
	}
	if now != lead {
		return nil, errElection
	}
	return t, nil
}

// clientOf returns the client of the nodes with the given URLs. It keeps each client, so that its
// connections are already open in the next round.
func (b *benchmark) clientOf(targets []string) (*client.Client, error) {
	key := strings.Join(targets, " ")
	if c, ok := b.clients[key]; ok {
		return c, nil
	}
	c, err := client.New(targets, client.WithConcurrency(connections), client.WithoutJoining())
	if err != nil {
		return nil, err
	}
	b.clients[key] = c
	return c, nil
}

// check returns an error if the log didn't receive exactly what was published.
func (t *trial) check(m measured, stats []oncelog.Stats) error {
	contents := make([]cluster.Contents, len(stats))
	for i, s := range stats {
		if s.Term != t.before.Term {
			return fmt.Errorf("%w: %s is in term %d, after term %d", errElection, s.Node, s.Term, t.before.Term)
		}
		if s.Digest != stats[0].Digest {
			return fmt.Errorf("agreement %w: at index %d, %s and %s have different digests",
				cluster.ErrBroken, s.AppliedIndex, stats[0].Node, s.Node)
		}
		contents[i] = cluster.Contents{Node: s.Node, Stats: s}
	}
	if err := cluster.CheckCounters(contents); err != nil {
		return err
	}
	unique, received := int64(stats[0].Unique-t.before.Unique), int64(stats[0].Received-t.before.Received)
	if unique != m.published.Unique() || received < m.published.Events || received > m.published.Events+m.resentEvents {
		return fmt.Errorf("%w: the log has taken in %d events, %d of them new; "+
			"sent were %d, %d of them new, and %d again",
			errIncomplete, received, unique, m.published.Events, m.published.Unique(), m.resentEvents)
	}
	return nil
}

// use returns what each process has used so far, keyed by node name. This process, which generates
// the load, has the key "". On systems that don't report this, use returns nil.
func (b *benchmark) use() (map[string]processUse, error) {
	if runtime.GOOS != "linux" {
		return nil, nil
	}
	all := make(map[string]processUse)
	pids := map[string]int{"": os.Getpid()}
	for _, n := range b.Nodes() {
		pids[n.Name()] = n.PID()
	}
	for name, pid := range pids {
		u, err := useOf(pid)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		all[name] = u
	}
	return all, nil
}
