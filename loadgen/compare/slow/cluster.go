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

// node is one process of a cluster.
type node struct {
	connection
	name, dir string
	port      int
	process   *os.Process
}

func (n *node) url() string { return "http://" + address(n.port) + ":8080" }

// cluster is three nodes and their network.
type cluster struct {
	network
	nodes []*node
	// leader leads when the fault begins. Some faults also affect follower, but none affects bystander.
	leader, follower, bystander *node
	// files is the prefix of the paths of this cluster's results.
	files     string
	processes sync.WaitGroup
}

// withCluster starts a cluster, calls measure, and removes the cluster. If a node ends, so does the context of
// measure, and withCluster fails.
func (b *benchmark) withCluster(ctx context.Context, s system, name string, measure func(context.Context, *cluster) error) error {
	dir, err := os.MkdirTemp("", "slow-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	c := &cluster{files: filepath.Join(b.out, name+"-"+s.name)}
	ctx, stop := context.WithCancelCause(ctx)
	defer func() {
		stop(nil)
		c.close()
	}()
	if err := c.open(ctx); err != nil {
		return err
	}
	for port := 1; port <= nodeCount; port++ {
		n := &node{name: fmt.Sprint("n", port), port: port}
		n.dir = filepath.Join(dir, n.name)
		if err := c.start(ctx, s, n, stop); err != nil {
			return err
		}
	}
	err = c.connect(ctx, s)
	if err == nil {
		err = measure(ctx, c)
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// start runs a node until ctx ends, and calls ended when the process has ended.
func (c *cluster) start(ctx context.Context, s system, n *node, ended func(error)) error {
	if err := os.Mkdir(n.dir, 0o700); err != nil {
		return err
	}
	args, err := s.args(n)
	if err != nil {
		return err
	}
	output, err := os.Create(c.files + "-" + n.name + ".log")
	if err != nil {
		return err
	}
	defer func() { _ = output.Close() }()
	cmd := command(ctx, s.program, args...)
	cmd.Stdout, cmd.Stderr = output, output
	if err := c.hosts[n.port].do(cmd.Start); err != nil {
		return err
	}
	n.process = cmd.Process
	c.nodes = append(c.nodes, n)
	c.processes.Go(func() {
		_ = cmd.Wait()
		ended(fmt.Errorf("%s has ended (%s): see %s", n.name, cmd.ProcessState, output.Name()))
	})
	return nil
}

// connect waits until each node has stored an event, and assigns the roles.
func (c *cluster) connect(ctx context.Context, s system) error {
	for _, n := range c.nodes {
		err := poll(ctx, func(ctx context.Context) error {
			conn, err := s.connect(ctx, n)
			if err != nil {
				return err
			}
			if err := conn.publish(ctx, newEvent(1)); err != nil {
				conn.Close()
				return err
			}
			n.connection = conn
			return nil
		})
		if err != nil {
			return fmt.Errorf("%s doesn't store events: %w", n.name, err)
		}
	}
	return poll(ctx, func(ctx context.Context) error {
		name, err := c.nodes[0].leader(ctx)
		i := slices.IndexFunc(c.nodes, func(n *node) bool { return n.name == name })
		if i < 0 {
			return errors.Join(errors.New("there is no leader"), err)
		}
		c.leader, c.follower, c.bystander = c.nodes[i], c.nodes[(i+1)%nodeCount], c.nodes[(i+2)%nodeCount]
		return nil
	})
}

// checkRoles returns an error if the leader has changed, because a fault would then hit the wrong node.
func (c *cluster) checkRoles(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, askTime)
	defer cancel()
	name, err := c.bystander.leader(ctx)
	if err == nil && name != c.leader.name {
		return errors.New("the leader changed before the fault")
	}
	return err
}

// close waits for the processes, whose context must have ended.
func (c *cluster) close() {
	for _, n := range c.nodes {
		if n.connection != nil {
			n.Close()
		}
	}
	c.processes.Wait()
	c.network.close()
}

// askTime limits a request that isn't measured.
const askTime = time.Second

// poll calls try until it succeeds, for up to a minute.
func poll(ctx context.Context, try func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for {
		once, cancel := context.WithTimeout(ctx, askTime)
		err := try(once)
		cancel()
		if err == nil || !sleep.For(ctx, 10*time.Millisecond) {
			return err
		}
	}
}
