//go:build linux

package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sync/errgroup"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/sleep"
)

// fault is something that goes wrong with a cluster's leader.
type fault struct {
	name, title string
	// cause keeps the fault in place at least until ctx ends. It returns an error if the fault had no effect.
	cause func(ctx context.Context, c *cluster) error
	// slowsFollower is set if the bystander is the only healthy node.
	slowsFollower bool
}

var faults = []fault{
	{name: "sync50", title: "The leader's syncs take 50 ms", cause: func(ctx context.Context, c *cluster) error {
		return c.leader.delaySyncs(ctx, 50*time.Millisecond)
	}},
	{name: "sync500", title: "The leader's syncs take 500 ms", cause: func(ctx context.Context, c *cluster) error {
		return c.leader.delaySyncs(ctx, 500*time.Millisecond)
	}},
	{name: "stall", title: "The leader's disk stalls for 2 s in every 6", cause: stallDisk},
	{name: "cpu", title: "The leader gets a third of its CPU time", cause: starveCPU},
	{name: "delay", title: "The leader's round trips take 100 ms longer", cause: func(ctx context.Context, c *cluster) error {
		return c.delayLinks(ctx, c.leader)
	}},
	{name: "loss", title: "The leader's links lose 5% of the packets", cause: func(ctx context.Context, c *cluster) error {
		return c.drop(ctx, func(int) bool { return rand.Float64() < 0.05 }, c.follower.port, c.bystander.port)
	}},
	{name: "mtu", title: "The leader's links drop full packets", cause: func(ctx context.Context, c *cluster) error {
		return c.drop(ctx, func(size int) bool { return size > 1400 }, c.follower.port, c.bystander.port)
	}},
	{name: "link", title: "The leader has no link to one follower", cause: func(ctx context.Context, c *cluster) error {
		return c.drop(ctx, always, c.follower.port)
	}},
	{name: "election", title: "The leader is cut off, and a follower's syncs take 300 ms", cause: forceSlowVote, slowsFollower: true},
	{name: "narrow", title: "All links carry only 1 Mbit/s", cause: func(ctx context.Context, c *cluster) error {
		return c.narrowLinks(ctx, 400*time.Millisecond)
	}},
	{name: "overflow", title: "All links carry only 1 Mbit/s, and have short queues", cause: func(ctx context.Context, c *cluster) error {
		return c.narrowLinks(ctx, 100*time.Millisecond)
	}},
}

var allNodes = []int{1, 2, 3}

var errNoEffect = errors.New("the fault had no effect")

func always(int) bool { return true }

// drop drops some of the packets between the leader and the nodes with these ports.
func (c *cluster) drop(ctx context.Context, drops func(size int) bool, ports ...int) error {
	return c.damageLinks(ctx, &damage{nodes: []int{c.leader.port}, peers: ports, drops: drops})
}

// delayLinks adds 100 ms to each round trip between n and the other nodes.
func (c *cluster) delayLinks(ctx context.Context, n *node) error {
	return c.damageLinks(ctx, &damage{nodes: []int{n.port}, peers: allNodes, delay: 50 * time.Millisecond})
}

// narrowLinks gives all links too little bandwidth for the load, so no other leader would do better. Each node of oncelog
// also gets 20 linearizable reads a second.
func (c *cluster) narrowLinks(ctx context.Context, maxQueue time.Duration) error {
	var readers sync.WaitGroup
	defer readers.Wait()
	for _, n := range []*node{c.leader, c.follower, c.bystander} {
		if log, ok := n.connection.(oncelogConnection); ok {
			read := func(int, time.Time) { _, _ = log.Stats(ctx, oncelog.Linearizable) }
			readers.Go(func() { atFixedTimes(ctx, 50*time.Millisecond, read) })
		}
	}
	return c.damageLinks(ctx, &damage{nodes: allNodes, peers: allNodes, timePerByte: 8 * time.Microsecond, maxQueue: maxQueue})
}

// damageLinks waits until ctx ends, and checks the effect. The damage stays for the rest of the cluster's life.
func (c *cluster) damageLinks(ctx context.Context, d *damage) error {
	c.damage.Store(d)
	<-ctx.Done()
	if d.hits.Load() == 0 {
		return fmt.Errorf("%w: the switch has changed no packet", errNoEffect)
	}
	return nil
}

// delaySyncs makes strace delay each of the node's syncs. When ctx ends, strace is killed, which also releases the
// syncs that are waiting.
func (n *node) delaySyncs(ctx context.Context, d time.Duration) error {
	const calls = "fsync,fdatasync"
	out, err := command(ctx, "strace", "-f", "-qq", "-o", n.tracePath(), "-p", fmt.Sprint(n.process.Pid), "-e", "signal=none",
		"-e", "trace="+calls, "-e", fmt.Sprintf("inject=%s:delay_enter=%d", calls, d.Microseconds())).CombinedOutput()
	if ctx.Err() == nil {
		return errors.Join(fmt.Errorf("strace has ended early: %s", out), err)
	}
	return n.checkDelayed()
}

func (n *node) tracePath() string { return filepath.Join(filepath.Dir(n.dir), n.name+".trace") }

// checkDelayed returns an error unless strace has caught a sync.
func (n *node) checkDelayed() error {
	trace, err := os.ReadFile(n.tracePath())
	if !bytes.Contains(trace, []byte("sync(")) {
		return errors.Join(fmt.Errorf("%w: strace has delayed no sync", errNoEffect), err)
	}
	return nil
}

func stallDisk(ctx context.Context, c *cluster) error {
	for first := true; ; first = false {
		stall, cancel := context.WithTimeout(ctx, 2*time.Second)
		err := c.leader.delaySyncs(stall, time.Minute)
		cancel()
		// The end of the fault may cut the last stall short, before it has caught a sync.
		if !first && ctx.Err() != nil {
			return nil
		}
		if err != nil || !sleep.For(ctx, 4*time.Second) {
			return err
		}
	}
}

// starveCPU stops the leader for 200 ms in every 300. A quota wouldn't slow down a node with so little to do.
func starveCPU(ctx context.Context, c *cluster) error {
	err := fmt.Errorf("%w: the process never stopped", errNoEffect)
	for ctx.Err() == nil {
		// If a signal fails, the node has ended, which withCluster reports.
		_ = c.leader.process.Signal(syscall.SIGSTOP)
		time.Sleep(200 * time.Millisecond)
		if stat, _ := c.leader.stat(); stat.State == "T" {
			err = nil
		}
		_ = c.leader.process.Signal(syscall.SIGCONT)
		time.Sleep(100 * time.Millisecond)
	}
	return err
}

func (n *node) stat() (procfs.ProcStat, error) {
	p, err := procfs.NewProc(n.process.Pid)
	if err != nil {
		return procfs.ProcStat{}, err
	}
	return p.Stat()
}

// forceSlowVote cuts off the leader as soon as the follower's disk is slow.
func forceSlowVote(ctx context.Context, c *cluster) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return c.follower.delaySyncs(ctx, 300*time.Millisecond) })
	g.Go(func() error {
		if err := poll(ctx, func(context.Context) error { return c.follower.checkDelayed() }); err != nil {
			return err
		}
		return c.drop(ctx, always, c.follower.port, c.bystander.port)
	})
	return g.Wait()
}
