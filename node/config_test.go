package node

import (
	"math"
	"net"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/node/datadir"
)

func TestAnAddressInUseIsNamed(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer func() { _ = l.Close() }()
	for what, set := range map[string]func(*Config){
		"HTTP": func(c *Config) { c.HTTPAddr = l.Addr().String() },
		"Raft": func(c *Config) { c.RaftAddr = l.Addr().String() },
	} {
		c := testNode(t, "n1")
		set(&c)
		_, err := New(c)
		require.ErrorContains(t, err, what+" address "+l.Addr().String())
	}
	c := testNode(t, "n1")
	c.GossipAddr = l.Addr().String()
	_, err = New(c)
	require.ErrorContains(t, err, l.Addr().String())
}

func TestConfigNamesTheFieldAtFault(t *testing.T) {
	t.Parallel()
	for want, spoil := range map[string]func(*Config){
		"data directory":            func(c *Config) { c.DataDir = "" },
		"a temporary node":          func(c *Config) { c.Temporary, c.RaftAddr = true, "127.0.0.1:9" },
		"with an empty directory":   func(c *Config) { c.Temporary, c.DataDir = true, filepath.Dir(t.TempDir()) },
		"name":                      func(c *Config) { c.Name = "a\nb" },
		"HTTP address":              func(c *Config) { c.HTTPAddr = "nowhere" },
		"port \"99999\"":            func(c *Config) { c.RaftAddr = "127.0.0.1:99999" },
		"other nodes can't connect": func(c *Config) { c.GossipAddr = "0.0.0.0:7946" },
		"is the Raft address too":   func(c *Config) { c.RaftAddr, c.GossipAddr = "127.0.0.1:9", "127.0.0.1:9" },
		"advertise host \"h:7946\"": func(c *Config) { c.AdvertiseHost = "h:7946" },
		"advertise host \"::\"":     func(c *Config) { c.AdvertiseHost = "::" },
		"join address \"x\"":        func(c *Config) { c.Join = []string{"x"} },
		"bootstrap-expect 9":        func(c *Config) { c.BootstrapExpect = 9 },
		"would join no other":       func(c *Config) { c.BootstrapExpect, c.Join = 1, []string{"127.0.0.1:1"} },
		"columns: \"event_id\"":     func(c *Config) { c.Columns = []string{"customer", "event_id"} },
		"queue of 5 bytes":          func(c *Config) { c.QueueBytes = 5 },
		"shutdown-delay -1s":        func(c *Config) { c.ShutdownDelay = -time.Second },
		"idle-timeout -1s":          func(c *Config) { c.IdleTimeout = -time.Second },
		"request timeout -1s":       func(c *Config) { c.RequestTimeout = -time.Second },
	} {
		c := testNode(t, "n1")
		spoil(&c)
		_, err := New(c)
		require.ErrorContains(t, err, want)
	}
}

// A new volume of 200 MB has enough space. The node's reserve is a share of the volume's size.
func TestASmallDiskHasASmallReserve(t *testing.T) {
	t.Parallel()
	free, reserve, err := datadir.DiskSpace(t.TempDir())
	require.NoError(t, err)
	require.Positive(t, free)
	require.Positive(t, reserve)
	n := start(t, testNode(t, "n1"))
	require.Equal(t, reserve, n.disk.Reserve)
	_, _, err = datadir.DiskSpace("/no/such/directory")
	require.ErrorContains(t, err, "/no/such/directory")
}

func TestConnectionsLeaveFilesForTheNode(t *testing.T) {
	t.Parallel()
	for all, want := range map[int][2]int{64: {20, 20}, 1024: {320, 320}, 4096: {2048, 1664}, 65536: {2048, 24_000}, math.MaxInt32: {2048, 24_000}} {
		connections, tables := shareOfFiles(all)
		require.Equal(t, want, [2]int{connections, tables}, all)
	}
}
