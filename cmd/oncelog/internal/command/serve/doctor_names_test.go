package serve

import (
	"context"
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTheDoctorNamesAHostThatIsLoopback(t *testing.T) {
	t.Parallel()
	hosts := func(_ context.Context, _, host string) ([]netip.Addr, error) {
		if host == "log2" {
			return []netip.Addr{netip.MustParseAddr("10.0.0.2")}, nil
		}
		return []netip.Addr{netip.MustParseAddr("127.0.1.1")}, nil
	}
	var d doctor
	for _, d.node.GossipAddr = range []string{"log2:1", "localhost:1", "127.0.0.1:1", ":1"} {
		require.Empty(t, d.checkListenNames(t.Context(), hosts), d.node.GossipAddr)
	}
	d.node.GossipAddr = "log1:1"
	require.Contains(t, d.checkListenNames(t.Context(), hosts)[0].Detail, "log1 is 127.0.1.1")
}
