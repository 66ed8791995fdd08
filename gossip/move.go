package gossip

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/oncelog/oncelog"
)

// missedProbes is how many probe intervals must pass without a probe before a node's address counts as unreachable.
const missedProbes = 10

// instance is a memberlist, whose address never changes. To move, a node replaces it with another on the same ports.
// For the other nodes, that is like a restart at a new address.
type instance struct {
	*memberlist.Memberlist
	delegate *delegate
	// addr is the advertised host:port.
	addr string
}

// startInstance starts a memberlist from a copy of conf, and makes it the current one.
func (g *Gossip) startInstance(conf memberlist.Config) error {
	d := &delegate{dir: g.dir, limit: g.limit, changed: g.changed}
	d.probed.Store(new(time.Now()))
	conf.Delegate = d
	conf.Ping = d
	conf.Events = d
	conf.Alive = d
	conf.Merge = d
	conf.Conflict = d
	list, err := memberlist.Create(&conf)
	if err != nil {
		return fmt.Errorf("gossip: %w", err)
	}
	g.conf = conf
	g.list.Store(&instance{Memberlist: list, delegate: d, addr: list.LocalNode().Address()})
	return nil
}

// followHost moves the node if nobody reaches it and its advertised host has another address now. It reports whether it did.
func (g *Gossip) followHost(ctx context.Context) (hasMoved bool) {
	if g.locator == nil {
		return false
	}
	// A move makes the node seem to fail for a moment, and some names have another address at each lookup.
	if probed := g.list.Load().delegate.probed.Load(); time.Since(*probed) < missedProbes*g.conf.ProbeInterval {
		return false
	}
	peers := slices.Clone(g.joiner.seeds)
	for _, m := range g.dir.list() {
		if m.ID != g.conf.Name {
			peers = append(peers, m.GossipAddr)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	current, _ := netip.ParseAddr(g.conf.AdvertiseAddr)
	next, err := g.locator.locate(ctx, current, peers)
	if err != nil || next == current { // while DNS fails, the last address is the best one
		return false
	}
	g.limit.log.Info("gossip moves to another address", "host", g.locator.host, "from", current, "to", next)
	if err := g.moveTo(next); err != nil {
		g.limit.log.Warn("gossip can't move; retrying, but a restart would help", "error", err)
		return false
	}
	return true
}

func (g *Gossip) moveTo(ip netip.Addr) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closed || g.left {
		return nil
	}
	old := g.list.Load()
	old.delegate.isRetired.Store(true)
	// The others reject a new address while the old one is alive, and the new instance would respond to probes at both.
	// The only possible error is a timeout, which is normal for a node that is cut off.
	_ = old.Leave(leaveTimeout / 2)
	// The new instance knows nobody, so it would never report a failure. The joiner contacts all failed members next.
	for _, m := range g.dir.list() {
		if m.ID != g.conf.Name && m.Status == oncelog.Alive {
			g.dir.markGone(m.ID)
		}
	}
	conf := g.conf
	conf.AdvertiseAddr = ip.String()
	if err := g.startInstance(conf); err != nil {
		return err
	}
	return old.Shutdown()
}

// sharedTransport keeps the ports open when an instance shuts down.
type sharedTransport struct{ *transport }

// Shutdown implements [memberlist.Transport].
func (sharedTransport) Shutdown() error { return nil }
