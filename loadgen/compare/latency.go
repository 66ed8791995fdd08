package main

import (
	"context"
	"math"
	"slices"
	"sync"

	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/loadgen"
)

// paced publishes single events at a fixed rate, to all nodes in turn. It has enough publishers to
// stay on schedule while a log stalls for a second, so the stall counts for each event that it delays.
func (g runner) paced(ctx context.Context) (workloadResult, error) {
	const rate, publishers = 1000, 1000
	cfg := g.config(int64(rate*g.duration.Seconds()), publishers, 1)
	cfg.Rate = rate
	logs := g.logs(jetStreamOptions{sync: g.sync, conns: replicas, window: publishers},
		client.WithoutJoining(), client.WithoutPreferringLeader())
	return g.compareLogs(ctx, workloadPaced, cfg, logs)
}

// lone has one publisher, which waits for each receipt. It sends to the leader of each log, because a
// fixed node would be the leader in some rounds and a follower in others.
func (g runner) lone(ctx context.Context) (workloadResult, error) {
	cfg := g.config(0, 1, 1)
	cfg.Duration = g.duration
	logs := g.logs(jetStreamOptions{sync: g.sync, conns: 1, window: 1, toLeader: true}, client.WithoutJoining())
	return g.compareLogs(ctx, workloadLone, cfg, logs)
}

// stopwatch measures latencies from the time when each event was sent. With a rate, loadgen measures
// from the time when it was due, which adds up to a millisecond of the timer's own delay.
type stopwatch struct {
	mu sync.Mutex // guards took
	// took has the latency of each event, in milliseconds.
	took []float64
}

// record notes the latency of one event. It's safe for concurrent use.
func (s *stopwatch) record(op loadgen.Operation) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.took = append(s.took, float64((op.End-op.Start).Microseconds())/1000)
}

// latency returns the percentiles of the recorded latencies.
func (s *stopwatch) latency() loadgen.Latency {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.took) == 0 {
		return loadgen.Latency{}
	}
	slices.Sort(s.took)
	at := func(share float64) float64 { return s.took[int(math.Ceil(share*float64(len(s.took))))-1] }
	return loadgen.Latency{P50: at(0.5), P90: at(0.9), P99: at(0.99), P999: at(0.999), Max: at(1)}
}
