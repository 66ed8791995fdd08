//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/oncelog/oncelog/internal/sleep"
)

// clientsStart is how long the clients have to leave a slow node: 10 of the fault's 25 s.
func (b *benchmark) clientsStart() time.Duration { return b.after * 2 / 5 }

// clientsEnd is when the measurement of the clients ends: after 15 s.
func (b *benchmark) clientsEnd() time.Duration { return lateStart(b.after) }

func (b *benchmark) measureClients(ctx context.Context) error {
	t := newTable(fmt.Sprintf("Clients with a slow node: before the fault > %s to %s after it began",
		b.clientsStart(), b.clientsEnd()),
		"system", "client,\nslow node", "write p90\nms", "read p90\nms", "% to the\nslow node", "errors")
	defer t.print()
	var failures []error
	for _, role := range []string{"leader", "follower"} {
		for _, s := range b.systems {
			if s.name == jetStream {
				continue
			}
			err := b.withCluster(ctx, s, "clients-"+role, func(ctx context.Context, c *cluster) error {
				return b.slowDownClients(ctx, c, role, func(figures ...any) { t.add(append([]any{s.label}, figures...)...) })
			})
			if ctx.Err() != nil {
				return context.Cause(ctx)
			}
			if err != nil {
				failures = append(failures, fmt.Errorf("clients with a slow %s, %s: %w", role, s.label, err))
			}
		}
	}
	return errors.Join(failures...)
}

// slowDownClients runs all clients before and while a node that they use is slow, and reports each client's figures.
func (b *benchmark) slowDownClients(ctx context.Context, c *cluster, role string, report func(figures ...any)) error {
	slow := c.leader
	if role == "follower" {
		slow = c.follower
	}
	var clients []*clientProcess
	for i, l := range b.clients {
		p, err := c.startClientAt(ctx, l, firstClientPort+i, slow)
		if err != nil {
			return fmt.Errorf("%s: %w", l.name, err)
		}
		clients = append(clients, p)
	}
	sharesBefore := c.shares(ctx, slow, b.before)
	if err := c.checkRoles(ctx); err != nil {
		return err
	}
	begin := time.Now()
	settling, cancel := context.WithTimeout(ctx, b.clientsStart())
	defer cancel()
	if err := c.delayLinks(settling, slow); err != nil {
		return err
	}
	sharesAfter := c.shares(ctx, slow, b.clientsEnd()-b.clientsStart())
	for _, p := range clients {
		requests, err := p.finish(begin)
		if err != nil {
			return fmt.Errorf("%s: %w", p.name, err)
		}
		if sharesBefore[p.port] < leastShare {
			return fmt.Errorf("%w: %s had already left the node", errNoEffect, p.name)
		}
		change := func(s series) string {
			return milliseconds(s.between(-b.before, 0).p90()) + " > " + milliseconds(s.between(b.clientsStart(), b.clientsEnd()).p90())
		}
		report(p.name+", "+role, change(requests["write"]), change(requests["read"]),
			fmt.Sprintf("%d > %d", sharesBefore[p.port], sharesAfter[p.port]), requests["write"].failures()+requests["read"].failures())
	}
	return nil
}

// leastShare is the percentage of its packets that a client must send to a node to count as using it. The Go client
// sends a follower a third of its reads, and no writes.
const leastShare = 10

// startClientAt restarts a client until it uses n, because some clients choose their node at random.
func (c *cluster) startClientAt(ctx context.Context, l language, port int, n *node) (*clientProcess, error) {
	for range 30 {
		p, err := c.startClient(ctx, l, port)
		if err != nil {
			return nil, err
		}
		if c.shares(ctx, n, 400*time.Millisecond)[port] >= leastShare {
			return p, nil
		}
		if _, err := p.finish(time.Now()); err != nil {
			return nil, err
		}
	}
	return nil, fmt.Errorf("the client never used %s", n.name)
}

// shares waits for d, and returns the percentage of each port's packets that went to n during that time.
func (c *cluster) shares(ctx context.Context, n *node, d time.Duration) (shares [portLimit]int64) {
	for from := range portLimit {
		for to := range portLimit {
			c.sent[from][to].Store(0)
		}
	}
	sleep.For(ctx, d)
	for from := range portLimit {
		var all int64
		for to := range portLimit {
			all += c.sent[from][to].Load()
		}
		shares[from] = 100 * c.sent[from][n.port].Load() / max(all, 1)
	}
	return shares
}
