package gossip

import (
	"context"
	"errors"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestWhichJoinAddressesAreSilent(t *testing.T) {
	t.Parallel()
	hosts := map[string]string{
		"all": "10.0.0.1 10.0.0.2", "more": "10.0.0.1 10.0.0.2 10.0.0.9", "both": "fd00::2 10.0.0.2", "six": "fd00::2",
		"debian": "127.0.1.1",
	}
	lookUp := func(_ context.Context, host string) (ips []netip.Addr, _ error) {
		for ip := range strings.FieldsSeq(hosts[host]) {
			ips = append(ips, netip.MustParseAddr(ip))
		}
		if ips == nil {
			return nil, errors.New("no such host")
		}
		return ips, nil
	}
	for name, c := range map[string]struct {
		join string
		// change changes the node at 10.0.0.2. want is a part of the error, or "" for none.
		change func(*Config)
		want   string
	}{
		"each address responds":        {join: "all:7946 10.0.0.2:7946"},
		"an address is silent":         {join: "10.0.0.2:7946 10.0.0.9:7946", want: "10.0.0.9:7946"},
		"one address of a name":        {join: "more:7946", want: "more:7946 at 10.0.0.9:7946"},
		"a name doesn't resolve":       {join: "all:7946 unknown:7946", want: "unknown:7946 (no such host)"},
		"an unused IP family":          {join: "both:7946"},
		"a name only has that family":  {join: "six:7946", want: "[fd00::2]:7946"},
		"the own name is on loopback":  {join: "debian:7946"},
		"another port of this machine": {join: "debian:7947", want: "127.0.1.1:7947"},
		"another cluster name":         {join: "all:7946", change: func(c *Config) { c.Meta.ClusterName = "other" }},
		"a secret":                     {join: "all:7946", change: func(c *Config) { c.Keys = keys("x") }, want: "10.0.0.2:7946"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inBubble(t, func(t *testing.T) {
				peer := testConfig("b")
				peer.BindAddr = "10.0.0.2:7946"
				if c.change != nil {
					c.change(&peer)
				}
				startNode(t, peer)
				own := testConfig("a", strings.Fields(c.join)...)
				own.BindAddr, own.lookUp = "10.0.0.1:7946", lookUp
				a := startNode(t, own)
				<-a.Asked()
				if c.want == "" {
					require.NoError(t, a.Silent())
				} else {
					require.ErrorContains(t, a.Silent(), c.want)
				}
			})
		})
	}
}

func TestAJoinAddressIsSilentUntilItsNodeIsHeard(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		peer := testConfig("b")
		peer.BindAddr = "10.0.0.2:7946"
		b := startNode(t, peer)
		networkOf(t).Block("a", "b")
		own := testConfig("a", b.Addr())
		own.BindAddr = "10.0.0.1:7946"
		a := startNode(t, own)
		require.ErrorContains(t, a.Silent(), b.Addr(), "the first attempt is in progress")
		time.Sleep(5 * time.Second)
		require.ErrorContains(t, a.Silent(), b.Addr())
		networkOf(t).Heal()
		awaitStatuses(t, a, "a=alive b=alive")
		require.NoError(t, a.Silent())
	})
}
