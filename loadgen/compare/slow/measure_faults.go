//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/oncelog/oncelog/internal/sleep"
)

const (
	// writeInterval gives 200 events a second.
	writeInterval = 5 * time.Millisecond
	// warmUp is how long the load runs before it counts.
	warmUp = time.Second
)

// outcome is what one fault did to one system.
type outcome struct {
	system system
	writes series
	// changes has the time of each change of the leader, counted from the start of the fault.
	changes []time.Duration
}

func (b *benchmark) measureFaults(ctx context.Context) error {
	t := newTable(fmt.Sprintf("Writes through the healthy nodes; \"late\" is %s to %s after the fault began",
		lateStart(b.after), b.after),
		"fault", "system", "p90\nbefore\nms", "p90\nlate\nms", "first\nback\ns", "stays\nback\ns", "errors",
		"leader\nchanges", "new\nleader\ns")
	defer t.print()
	var failures []error
	for _, f := range b.faults {
		var outcomes []outcome
		for _, s := range b.systems {
			o := outcome{system: s}
			err := b.withCluster(ctx, s, f.name, func(ctx context.Context, c *cluster) error { return b.suffer(ctx, c, f, &o) })
			if ctx.Err() != nil {
				return context.Cause(ctx)
			}
			if err != nil {
				failures = append(failures, fmt.Errorf("%s, %s: %w", f.name, s.label, err))
				t.add(f.name, s.label, "invalid")
				continue
			}
			t.add(b.figures(f, o)...)
			outcomes = append(outcomes, o)
		}
		if f.name == b.chart {
			failures = append(failures, os.WriteFile(filepath.Join(b.out, "chart.svg"), b.draw(f, outcomes), 0o644))
		}
	}
	return errors.Join(failures...)
}

func (b *benchmark) figures(f fault, o outcome) []any {
	before := o.writes.between(-b.before, 0).p90()
	first, lasting := o.writes.recovery(2*before, b.after)
	newLeader := never
	if len(o.changes) > 0 {
		newLeader = o.changes[0]
	}
	return []any{
		f.name, o.system.label, milliseconds(before), milliseconds(o.writes.between(lateStart(b.after), b.after).p90()),
		seconds(first), seconds(lasting), o.writes.failures(), len(o.changes), seconds(newLeader),
	}
}

// suffer writes through the healthy nodes before and during a fault, and fills in o.
func (b *benchmark) suffer(ctx context.Context, c *cluster, f fault, o *outcome) error {
	healthy := []*node{c.bystander, c.follower}
	if f.slowsFollower {
		healthy = healthy[:1]
	}
	begin := time.Now().Add(warmUp + b.before)
	note("%s, %s: %s leads, and %s is the bystander; the fault begins at %s",
		f.name, o.system.label, c.leader.name, c.bystander.name, begin.Format("15:04:05.000"))
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	var observers sync.WaitGroup
	observers.Go(func() { o.changes = c.watchLeader(ctx, begin) })
	observers.Go(func() {
		o.writes = b.write(ctx, healthy, begin)
		stop()
	})
	sleep.For(ctx, time.Until(begin))
	err := c.checkRoles(ctx)
	if err == nil {
		err = f.cause(ctx, c)
	}
	stop()
	observers.Wait()
	if err == nil && o.writes.between(-b.before, 0).p90() == failed {
		err = errors.New("writes failed before the fault")
	}
	return errors.Join(err, save(c.files+".csv", o.writes))
}

// write sends events to the nodes in turn, and returns the writes that count. The load continues until the last of
// them has ended, because a backlog would otherwise shrink faster.
func (b *benchmark) write(ctx context.Context, nodes []*node, begin time.Time) (writes series) {
	counted := int((warmUp + b.before + b.after) / writeInterval)
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	var mu sync.Mutex // guards writes
	var first sync.Once
	atFixedTimes(ctx, writeInterval, func(i int, due time.Time) {
		ctx, cancel := context.WithDeadline(ctx, due.Add(b.timeout))
		defer cancel()
		n := nodes[i%len(nodes)]
		err := n.publish(ctx, newEvent(i/len(nodes)))
		if i >= counted {
			return
		}
		s := sample{due.Sub(begin), latency(due, err)}
		if err != nil {
			first.Do(func() { note("  first error (%s, %.2f s): %v", n.name, s.due.Seconds(), err) })
		}
		mu.Lock()
		defer mu.Unlock()
		writes = append(writes, s)
		if len(writes) == counted {
			stop()
		}
	})
	return writes
}

// watchLeader returns the times at which the bystander followed another node, until ctx ends.
func (c *cluster) watchLeader(ctx context.Context, begin time.Time) (changes []time.Duration) {
	last := c.leader.name
	for sleep.For(ctx, step) {
		once, cancel := context.WithTimeout(ctx, askTime)
		name, err := c.bystander.leader(once)
		cancel()
		if err != nil || name == "" || name == last {
			continue
		}
		last = name
		changes = append(changes, time.Since(begin))
		note("  %s leads after %.1f s", name, time.Since(begin).Seconds())
	}
	return changes
}

// save writes each request's due time and latency to a CSV file.
func save(path string, s series) error {
	slices.SortFunc(s, func(a, b sample) int { return int(a.due - b.due) })
	text := []byte("due_s,took_ms\n")
	for _, r := range s {
		text = fmt.Appendf(text, "%.3f,%s\n", r.due.Seconds(), milliseconds(r.took))
	}
	return os.WriteFile(path, text, 0o644)
}
