package serve

import (
	"context"
	"net"
	"net/netip"
	"slices"
)

// hostResolver is the type of [net.Resolver.LookupNetIP].
type hostResolver func(ctx context.Context, network, host string) ([]netip.Addr, error)

// checkListenNames warns if the node would listen on loopback because of a name. Debian's /etc/hosts maps a machine's own
// name to 127.0.1.1.
func (d *doctor) checkListenNames(ctx context.Context, lookUp hostResolver) []Finding {
	ctx, cancel := context.WithTimeout(ctx, doctorTimeout)
	defer cancel()
	for _, addr := range []string{d.node.GossipAddr, d.node.RaftAddr} {
		host, _, _ := net.SplitHostPort(addr)
		if host == "" || host == "localhost" || net.ParseIP(host) != nil {
			continue
		}
		ips, _ := lookUp(ctx, "ip", host) // checkPorts reports a name that doesn't resolve
		if i := slices.IndexFunc(ips, netip.Addr.IsLoopback); i >= 0 {
			return []Finding{found(FindingWarning, "address", "%s is %s here, which other machines can't reach: "+
				"listen on this machine's IP address, or correct /etc/hosts", host, ips[i].Unmap())}
		}
	}
	return nil
}
