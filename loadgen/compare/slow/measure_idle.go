//go:build linux

package main

import (
	"context"
	"fmt"
	"time"

	"github.com/oncelog/oncelog/internal/sleep"
)

func (b *benchmark) measureIdle(ctx context.Context) error {
	t := newTable(fmt.Sprintf("An idle node's CPU time over %s, in percent of a core", b.idle), "system", "node", "CPU")
	defer t.print()
	for _, s := range b.systems {
		if s.name == jetStream {
			continue
		}
		err := b.withCluster(ctx, s, "idle", func(ctx context.Context, c *cluster) error {
			sleep.For(ctx, b.before)
			start := time.Now()
			before, err := c.cpuSeconds()
			if err != nil {
				return err
			}
			sleep.For(ctx, b.idle)
			after, err := c.cpuSeconds()
			if err != nil {
				return err
			}
			for i, role := range []string{"leader", "follower", "follower"} {
				t.add(s.label, role, fmt.Sprintf("%.2f", 100*(after[i]-before[i])/time.Since(start).Seconds()))
			}
			return c.checkRoles(ctx)
		})
		if err != nil {
			return fmt.Errorf("idle, %s: %w", s.label, err)
		}
	}
	return nil
}

// cpuSeconds returns the CPU time that each node has used, the leader's first.
func (c *cluster) cpuSeconds() (used []float64, err error) {
	for _, n := range []*node{c.leader, c.follower, c.bystander} {
		stat, err := n.stat()
		if err != nil {
			return nil, err
		}
		used = append(used, stat.CPUTime())
	}
	return used, nil
}
