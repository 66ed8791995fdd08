package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/prometheus/procfs"
	"golang.org/x/sync/errgroup"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/loadgen"
)

const (
	// teamMembers is how many workers read the log at the same time, in batches of teamBatch.
	teamMembers = 12
	teamBatch   = 100
	teamName    = "team"
)

// consume measures how fast a team of workers consumes events.
func (g runner) consume(ctx context.Context) (workloadResult, error) {
	cfg := g.config(g.events, teamMembers, 1000)
	cfg.Workload.Duplicates = 0
	window := cmp.Or(g.window, 1024)
	logs := g.logs(jetStreamOptions{sync: g.sync, conns: replicas, window: window}, client.WithoutJoining())
	for i := range logs {
		logs[i].consumes = true
	}
	m, err := g.compareLogs(ctx, workloadConsume, cfg, logs)
	m.Window = window
	return m, err
}

// consume replaces the speed and the latency of publishing with the speed of consuming the same
// events.
func (r *round) consume(ctx context.Context, log eventLog, events int64) error {
	var seen atomic.Int64
	begin := time.Now()
	before := cpuSeconds(log.PIDs())
	err := log.Consume(ctx, func(more int) bool { return seen.Add(int64(more)) < events })
	r.ElapsedSeconds = time.Since(begin).Seconds()
	r.CPUSeconds = cpuSeconds(log.PIDs()) - before
	r.EventsPerSecond = float64(seen.Load()) / r.ElapsedSeconds
	r.Latency = loadgen.Latency{}
	if err != nil {
		return err
	}
	if got := seen.Load(); got != events {
		return fmt.Errorf("%d events consumed of %d", got, events)
	}
	return nil
}

// cpuSeconds returns the CPU time of the given processes, or 0 on systems without a proc file system.
func cpuSeconds(pids []int) (sum float64) {
	for _, pid := range pids {
		if p, err := procfs.NewProc(pid); err == nil {
			stat, _ := p.Stat()
			sum += stat.CPUTime()
		}
	}
	return sum
}

// together calls member for each worker at the same time. If one fails, it stops all others.
func together(ctx context.Context, member func(ctx context.Context, i int) error) error {
	members, ctx := errgroup.WithContext(ctx)
	for i := range teamMembers {
		members.Go(func() error { return member(ctx, i) })
	}
	return members.Wait()
}

// Consume implements [eventLog]. Each worker requests and acknowledges up to eight batches at a
// time, because processing a batch takes no time: see [client.Consumer.Claims].
func (l *onceLog) Consume(ctx context.Context, work func(int) bool) error {
	team, err := l.Consumer(ctx, teamName, oncelog.ConsumerSettings{})
	if err != nil {
		return err
	}
	done, stop := context.WithCancel(ctx)
	defer stop()
	return together(ctx, func(context.Context, int) error {
		for claim, err := range team.Claims(done, teamBatch) {
			if err != nil {
				return err
			}
			claim.Done()
			if !work(len(claim.Events)) {
				stop()
			}
		}
		return nil
	})
}

// PIDs implements [eventLog].
func (l *onceLog) PIDs() (pids []int) {
	for _, n := range l.cluster.Nodes() {
		pids = append(pids, n.PID())
	}
	return pids
}

// Consume implements [eventLog]. The workers share a durable pull consumer with explicit
// acknowledgments. They don't wait for a response to each acknowledgment, but Consume returns only
// after the servers have processed all of them.
func (j *jetStream) Consume(ctx context.Context, work func(int) bool) error {
	config := jetstream.ConsumerConfig{
		Durable: teamName, AckPolicy: jetstream.AckExplicitPolicy, MaxAckPending: 10 * teamMembers * teamBatch,
	}
	if _, err := j.stream.CreateOrUpdateConsumer(ctx, config); err != nil {
		return err
	}
	var done atomic.Bool
	err := together(ctx, func(ctx context.Context, i int) error {
		js, err := jetstream.New(j.conns[i%len(j.conns)])
		if err != nil {
			return err
		}
		consumer, err := js.Consumer(ctx, streamName, teamName)
		if err != nil {
			return err
		}
		for !done.Load() && ctx.Err() == nil {
			batch, err := consumer.Fetch(teamBatch, jetstream.FetchMaxWait(time.Second))
			if err != nil {
				return err
			}
			events := 0
			for m := range batch.Messages() {
				if err := m.Ack(); err != nil {
					return err
				}
				events++
			}
			if !work(events) {
				done.Store(true)
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	return poll(ctx, func(ctx context.Context) error {
		consumer, err := j.stream.Consumer(ctx, teamName)
		if err != nil {
			return err
		}
		if info := consumer.CachedInfo(); info.NumAckPending > 0 || info.NumPending > 0 {
			return errors.New("some acknowledgements are under way")
		}
		return nil
	})
}

// PIDs implements [eventLog].
func (j *jetStream) PIDs() (pids []int) {
	for _, s := range j.servers {
		pids = append(pids, s.cmd.Process.Pid)
	}
	return pids
}
