package gossip

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"
)

// lookupTimeout limits a search for a better address.
const lookupTimeout = 2 * time.Second

// locator finds the IP address behind a node's advertised host. memberlist can't advertise a name.
type locator struct {
	host  string
	bound netip.Addr
	// lookUp returns the addresses of a host, and sourceFor the address from which this machine reaches another.
	lookUp    func(ctx context.Context, host string) ([]netip.Addr, error)
	sourceFor func(netip.Addr) (netip.Addr, error)
}

// locate returns the address to advertise. It prefers current, which may be zero. peers has the other nodes' host:port.
func (l *locator) locate(ctx context.Context, current netip.Addr, peers []string) (netip.Addr, error) {
	if ip, err := netip.ParseAddr(l.host); err == nil {
		return ip.Unmap().WithZone(""), nil
	}
	named, err := l.lookUp(ctx, l.host)
	if err != nil {
		return netip.Addr{}, fmt.Errorf("gossip: %w", err)
	}
	if l.bound.IsLoopback() || l.host == "localhost" {
		return preferring(current, named), nil
	}
	if public := slices.DeleteFunc(slices.Clone(named), netip.Addr.IsLoopback); len(public) > 0 {
		return preferring(current, public), nil
	}
	// Debian's /etc/hosts maps a machine's own name to 127.0.1.1, but the other machines resolve it to a real address.
	if !l.bound.IsUnspecified() {
		return l.bound, nil
	}
	if sources := l.sourcesFor(ctx, peers); len(sources) > 0 {
		return preferring(current, sources), nil
	}
	// All nodes may be on this machine, or the others' names may not resolve for a moment.
	if current.IsValid() {
		return current, nil
	}
	return named[0], nil
}

// sourcesFor returns the addresses from which this machine reaches the peers that aren't on loopback.
func (l *locator) sourcesFor(ctx context.Context, peers []string) (sources []netip.Addr) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	for _, peer := range peers {
		host, _, _ := net.SplitHostPort(peer)
		ips, err := l.lookUp(ctx, host)
		if err != nil || ips[0].IsLoopback() {
			continue
		}
		if source, err := l.sourceFor(ips[0]); err == nil && !source.IsLoopback() {
			sources = append(sources, source)
		}
	}
	return sources
}

// preferring returns current if it's a candidate, so that a name with several addresses doesn't keep a node moving.
func preferring(current netip.Addr, candidates []netip.Addr) netip.Addr {
	if slices.Contains(candidates, current) {
		return current
	}
	return candidates[0]
}

// lookUp returns at least one address of a host. Like [net.ResolveTCPAddr], it only uses IPv6 if there is no IPv4.
func lookUp(ctx context.Context, host string) ([]netip.Addr, error) {
	all, err := lookUpAll(ctx, host)
	return inFamily(all, true), err
}

// lookUpAll returns the addresses of a host, of both IP families.
func lookUpAll(ctx context.Context, host string) ([]netip.Addr, error) {
	all, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	for i := range all {
		all[i] = all[i].Unmap().WithZone("")
	}
	return all, err
}

// inFamily returns the addresses of IPv4 or of IPv6, or all of them if that family has none.
func inFamily(all []netip.Addr, is4 bool) []netip.Addr {
	isOther := func(ip netip.Addr) bool { return ip.Is4() != is4 }
	if wanted := slices.DeleteFunc(slices.Clone(all), isOther); len(wanted) > 0 {
		return wanted
	}
	return all
}

// sourceFor asks the kernel for a route. It sends nothing.
func sourceFor(peer netip.Addr) (netip.Addr, error) {
	const anyPort = 1
	route, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(netip.AddrPortFrom(peer, anyPort)))
	if err != nil {
		return netip.Addr{}, err
	}
	return route.LocalAddr().(*net.UDPAddr).AddrPort().Addr().Unmap().WithZone(""), route.Close()
}
