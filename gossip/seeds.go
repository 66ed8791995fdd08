package gossip

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"

	"github.com/oncelog/oncelog"
)

// attempt is the result of contacting one address of a target.
type attempt struct {
	// target is a host:port. addr is one of its addresses, or the target itself if its name doesn't resolve.
	target, addr string
	err          error
}

// place names the address for people.
func (a attempt) place() string {
	if a.addr == a.target {
		return a.addr
	}
	return a.target + " at " + a.addr
}

// hasResponded reports whether a node has told which cluster it belongs to. memberlist only keeps an error's text.
func (a attempt) hasResponded() bool {
	return a.err == nil || strings.Contains(a.err.Error(), errForeign.Error())
}

// Silent returns an error that names an address of Config.Join that hasn't responded, or nil. Each address of a name
// counts, and a name that doesn't resolve is silent. A node of another cluster has responded. A node with another
// secret hasn't, because nobody knows its cluster.
//
// Call Members afterwards, not before, to be sure that it has the nodes that have responded.
func (g *Gossip) Silent() error {
	members := g.dir.list()
	g.joiner.mu.Lock()
	defer g.joiner.mu.Unlock()
	for _, a := range g.joiner.silentSeeds {
		// The node may have started since the last round, and contacted this one.
		isThere := func(m Member) bool { return m.GossipAddr == a.addr && m.Status == oncelog.Alive }
		if !slices.ContainsFunc(members, isThere) {
			return fmt.Errorf("%s (%w)", a.place(), a.err)
		}
	}
	return nil
}

// Retry makes the node contact the addresses of Config.Join without the usual delay. It doesn't wait.
func (g *Gossip) Retry() { notify(g.joiner.retry) }

// contact exchanges the members with each address of a target. memberlist's Join would try them in turn, and only
// fail if none responds.
func (j *joiner) contact(ctx context.Context, target string) []attempt {
	addrs, err := j.resolve(ctx, target)
	if err != nil {
		return []attempt{{target: target, addr: target, err: err}}
	}
	attempts := make([]attempt, len(addrs))
	var joining sync.WaitGroup
	for i, addr := range addrs {
		joining.Go(func() {
			_, err := j.list.Load().Join([]string{addr.String()})
			attempts[i] = attempt{target: target, addr: addr.String(), err: reasonOf(err)}
		})
	}
	joining.Wait()
	return attempts
}

// resolve returns the addresses of a target where another node could be.
func (j *joiner) resolve(ctx context.Context, target string) (addrs []netip.AddrPort, err error) {
	own, _ := netip.ParseAddrPort(j.list.Load().addr)
	if addr, err := netip.ParseAddrPort(target); err == nil {
		addrs = []netip.AddrPort{addr}
	} else if addrs, err = j.resolveName(ctx, target, own.Addr()); err != nil {
		return nil, err
	}
	return slices.DeleteFunc(addrs, func(addr netip.AddrPort) bool { return addr == own || addr == j.bound }), nil
}

// resolveName returns the addresses of a name and a port, for a node that advertises own.
func (j *joiner) resolveName(ctx context.Context, target string, own netip.Addr) (addrs []netip.AddrPort, err error) {
	host, service, err := net.SplitHostPort(target)
	if err != nil {
		return nil, err
	}
	port, err := resolve(":" + service)
	if err != nil {
		return nil, err
	}
	ips, err := j.lookUp(ctx, host)
	if err != nil {
		return nil, err
	}
	for _, ip := range inFamily(ips, own.Is4()) {
		addr := netip.AddrPortFrom(ip, port.AddrPort().Port())
		// Debian's /etc/hosts maps a machine's own name to 127.0.1.1, where the node may not listen.
		isOwnName := ip.IsLoopback() && !own.IsLoopback() && addr.Port() == j.bound.Port()
		if !isOwnName {
			addrs = append(addrs, addr)
		}
	}
	return addrs, nil
}
