package serve

import (
	"context"
	"net"
	"slices"
	"strings"
)

// isOwnGossip reports whether an address to join leads to this node, under any of its names.
func (d *doctor) isOwnGossip(ctx context.Context, addr string) bool {
	ownHost, ownPort, _ := net.SplitHostPort(d.node.GossipAddr) // the settings have been checked
	host, port, err := net.SplitHostPort(addr)
	if err != nil || port != ownPort {
		return false
	}
	if host == ownHost || strings.EqualFold(host, d.node.AdvertiseHost) {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, doctorTimeout)
	defer cancel()
	ips, _ := net.DefaultResolver.LookupIP(ctx, "ip", host) // checkGossip reports a name that doesn't resolve
	if ownHost == "" || net.ParseIP(ownHost).IsUnspecified() {
		return slices.ContainsFunc(ips, isOfThisMachine)
	}
	own, _ := net.DefaultResolver.LookupIP(ctx, "ip", ownHost)
	return slices.ContainsFunc(ips, func(ip net.IP) bool { return slices.ContainsFunc(own, ip.Equal) })
}

func isOfThisMachine(ip net.IP) bool {
	all, _ := net.InterfaceAddrs() // without them, only loopback counts
	return ip.IsLoopback() || slices.ContainsFunc(all, func(a net.Addr) bool {
		network, ok := a.(*net.IPNet)
		return ok && network.IP.Equal(ip)
	})
}
