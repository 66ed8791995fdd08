package gossip

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

func TestTheAdvertisedAddressIsOneThatOthersReach(t *testing.T) {
	t.Parallel()
	hosts := map[string]string{
		"debian": "127.0.1.1", "localhost": "127.0.0.1", "both": "127.0.1.1 10.0.0.1", "two": "10.0.0.1 10.0.0.9",
		"peer": "10.0.0.2", "10.0.0.2": "10.0.0.2",
	}
	const anywhere, routed = "0.0.0.0", "10.0.0.7"
	for _, c := range []struct{ host, bound, current, peers, want string }{
		{"debian", anywhere, "", "debian:1 unknown:1 peer:1", routed},
		{"debian", anywhere, "127.0.1.1", "10.0.0.2:1", routed},
		{"debian", "10.0.0.5", "", "", "10.0.0.5"},
		{"debian", anywhere, routed, "unknown:1", routed},
		{"debian", anywhere, "", "localhost:1", "127.0.1.1"},
		{"debian", "127.0.1.1", "", "peer:1", "127.0.1.1"},
		{"localhost", anywhere, "", "peer:1", "127.0.0.1"},
		{"127.0.0.1", anywhere, "", "peer:1", "127.0.0.1"},
		{"both", anywhere, "", "", "10.0.0.1"},
		{"two", anywhere, "10.0.0.9", "", "10.0.0.9"},
		{"two", anywhere, "10.0.0.3", "", "10.0.0.1"},
	} {
		l := locator{host: c.host, bound: netip.MustParseAddr(c.bound)}
		l.sourceFor = func(netip.Addr) (netip.Addr, error) { return netip.ParseAddr(routed) }
		l.lookUp = func(_ context.Context, host string) (ips []netip.Addr, _ error) {
			for ip := range strings.FieldsSeq(hosts[host]) {
				ips = append(ips, netip.MustParseAddr(ip))
			}
			if ips == nil {
				return nil, errors.New("no such host")
			}
			return ips, nil
		}
		current, _ := netip.ParseAddr(c.current)
		got, err := l.locate(t.Context(), current, strings.Fields(c.peers))
		require.NoError(t, err)
		require.Equal(t, c.want, got.String(), "%+v", c)
	}
}

func TestANodeFollowsItsName(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		var record atomic.Value
		record.Store("127.0.0.2") // the node doesn't listen there
		a := startNode(t, testConfig("a"))
		cfg := testConfig("b", a.Addr())
		cfg.AdvertiseAddr = "b.test:0"
		cfg.lookUp = func(context.Context, string) ([]netip.Addr, error) {
			return []netip.Addr{netip.MustParseAddr(record.Load().(string))}, nil
		}
		b := startNode(t, cfg)
		await(t, a, "the stale address", func(members []Member) bool {
			return slices.ContainsFunc(members, func(m Member) bool { return strings.HasPrefix(m.GossipAddr, "127.0.0.2:") })
		})

		record.Store("127.0.0.1")
		require.NoError(t, b.SetCluster("c"))
		await(t, a, "the new address", func(members []Member) bool {
			return slices.ContainsFunc(members, func(m Member) bool {
				return m.GossipAddr == b.Addr() && m.Status == oncelog.Alive && m.ClusterID == "c"
			})
		})
		awaitStatuses(t, b, "a=alive b=alive")
		require.Equal(t, b.Addr(), b.AdvertisedAddr())
		require.NoError(t, a.Close())
		awaitStatuses(t, b, "a=failed b=alive")
	})
}

func TestANodeOnlyMovesOnceProbesStop(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		// Only the test probes, so the old address never seems dead.
		neverProbing := func(m *memberlist.Config) {
			quick(m)
			m.ProbeInterval, m.ProbeTimeout = time.Hour, time.Minute
		}
		var record atomic.Value
		record.Store("127.0.0.1")
		cfg := testConfig("a")
		cfg.tune = neverProbing
		a := startNode(t, cfg)
		cfg = testConfig("b", a.Addr())
		cfg.tune, cfg.AdvertiseAddr = neverProbing, "b.test:0"
		cfg.lookUp = func(context.Context, string) ([]netip.Addr, error) {
			return []netip.Addr{netip.MustParseAddr(record.Load().(string))}, nil
		}
		b := startNode(t, cfg)
		awaitStatuses(t, a, "a=alive b=alive")
		awaitStatuses(t, b, "a=alive b=alive")
		probed, longAgo := &b.list.Load().delegate.probed, time.Now().Add(-missedProbes*time.Hour)

		probed.Store(&longAgo)
		_, err := a.list.Load().Ping("b", net.UDPAddrFromAddrPort(netip.MustParseAddrPort(b.Addr())))
		require.NoError(t, err)
		synctest.Wait() // a check that began before the probe must not see the new record
		record.Store("127.0.0.2")
		require.False(t, b.followHost(t.Context()))
		require.Equal(t, b.Addr(), b.AdvertisedAddr())

		probed.Store(&longAgo)
		await(t, a, "the new address", func(members []Member) bool {
			return slices.ContainsFunc(members, func(m Member) bool {
				return strings.HasPrefix(m.GossipAddr, "127.0.0.2:") && m.Status == oncelog.Alive
			})
		})
	})
}
