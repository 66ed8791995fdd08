package nemesis

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/internal/sleep"
)

// serviceTime is how long a healthy majority may take to accept an event.
const serviceTime = 15 * time.Second

// requireService requires that a healthy majority, if there is one, accepts an event in time. Without any fault, each
// node must accept one.
func (s *simulation) requireService() {
	s.t.Helper()
	healthy := slices.DeleteFunc(s.cluster.Alive(), func(n *cluster.Node) bool { return s.unhealthy[n] })
	isWhole := len(healthy) == s.plan.nodes && len(s.silenced) == 0
	majority := s.plan.nodes/2 + 1
	switch isReplacing := s.isReplacing(); {
	case isWhole && !isReplacing:
		s.requireAccepted(healthy, len(healthy))
	// During a replacement, the simulation doesn't know who votes.
	case isWhole, !isReplacing && s.areConnected(healthy, majority):
		s.requireAccepted(healthy, 1)
	}
}

// areConnected reports whether count of the nodes all reach each other.
func (s *simulation) areConnected(nodes []*cluster.Node, count int) bool {
	if count == 0 {
		return true
	}
	for i, n := range nodes {
		reached := slices.DeleteFunc(slices.Clone(nodes[i+1:]), func(other *cluster.Node) bool {
			return s.silenced[[2]*cluster.Node{n, other}] || s.silenced[[2]*cluster.Node{other, n}]
		})
		if s.areConnected(reached, count-1) {
			return true
		}
	}
	return false
}

// requireAccepted requires that count of the nodes accept an event within serviceTime.
func (s *simulation) requireAccepted(nodes []*cluster.Node, count int) {
	s.t.Helper()
	s.note("%d of %v must serve", count, nodes)
	begin, accepted := time.Now(), make(chan struct{}, len(nodes))
	ctx, cancel := context.WithTimeout(s.t.Context(), serviceTime)
	var publishing sync.WaitGroup
	defer publishing.Wait()
	defer cancel()
	for _, n := range nodes {
		a := s.newClient()
		publishing.Go(func() {
			for !a.isAcceptedBy(ctx, n) {
				if !sleep.For(ctx, 200*time.Millisecond) {
					return
				}
			}
			accepted <- struct{}{}
		})
	}
	for served := range count {
		select {
		case <-accepted:
		case <-ctx.Done():
			// The clients can overload a narrow link. A throttle applies to each connection, so the probes may not notice
			// that. And the manual lets a leader that is slow from the start keep its place for ten minutes.
			if leader := s.leader(); s.throttled[leader] && leader.Alive() {
				s.note("  but the throttled %s still leads", leader)
				return
			}
			s.t.Fatalf("only %d of %v have accepted an event within %s, instead of %d\n%s",
				served, nodes, serviceTime, count, s.cluster.Diagnose(s.t.Context()))
		}
	}
	s.note("  after %s", time.Since(begin))
	s.longestWait = max(s.longestWait, time.Since(begin))
}

// newClient returns a client with its own random numbers, for another goroutine.
func (s *simulation) newClient() *asker {
	return &asker{traffic: s.traffic, name: testsOwn, random: rand.New(rand.NewPCG(s.random.Uint64(), 0))}
}

// burst starts a few requests, and doesn't wait for them. One is a batch whose client waits through a failover, so that
// it gets the outcomes of the node's own retry.
func (s *simulation) burst() {
	for range 3 {
		a := s.newClient()
		s.requests.Go(func() { a.ask(s.t.Context()) })
	}
	patient := s.newClient()
	s.requests.Go(func() {
		ctx, cancel := context.WithTimeout(s.t.Context(), slices.Max(patient.patiences))
		defer cancel()
		patient.publish(ctx, patient.node(), 2+patient.random.IntN(6))
	})
}

// readAfterElections publishes an event at each new leader, and then reads at all nodes. A former leader only believes
// in its term for a moment, which the other clients would rarely hit.
func (s *simulation) readAfterElections(ctx context.Context) {
	a := s.traffic.asker(testsOwn)
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.watcher.elections:
		}
		request, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
		a.publish(request, s.leader(), 3)
		var reading sync.WaitGroup
		for _, n := range s.cluster.Alive() {
			reading.Go(func() { a.count(request, n, oncelog.Linearizable) })
		}
		reading.Wait()
		cancel()
	}
}
