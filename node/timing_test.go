package node

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/internal/testkit/testlog"
	"github.com/oncelog/oncelog/node/internal/consensus"
)

func TestProfilesCanWork(t *testing.T) {
	t.Parallel()
	var last Timing
	for _, p := range []RaftProfile{consensus.RaftFast, consensus.RaftDefault, consensus.RaftSlow} {
		timing, err := p.Timing()
		require.NoError(t, err)
		require.NoError(t, timing.Check())
		require.Greater(t, timing.Heartbeat, last.Heartbeat)
		last = timing

		n := start(t, Config{
			Name: string(p), DataDir: t.TempDir(), RaftProfile: p,
			HTTPAddr: "127.0.0.1:0", RaftAddr: "127.0.0.1:0", GossipAddr: "127.0.0.1:0", Logger: testlog.New(t),
		})
		require.Equal(t, timing, n.config.Timing)
		require.Equal(t, timing.Heartbeat*3/2, n.group.ReloadableConfig().HeartbeatTimeout)
		require.Equal(t, timing.Election, n.group.ReloadableConfig().ElectionTimeout)
	}
}

func TestTimingIsChecked(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	for name, test := range map[string]struct {
		change func(*Config)
		want   string
	}{
		"no such profile": {func(c *Config) { c.RaftProfile = "quick" }, `raft profile "quick": must be fast, default or slow`},
		"too eager":       {func(c *Config) { c.Timing = Timing{Heartbeat: 20 * ms, Election: 20 * ms, Lease: 20 * ms} }, "heartbeat time-out of 20ms: must be at least 50ms"},
		"not all given":   {func(c *Config) { c.Timing = Timing{Heartbeat: 500 * ms, Election: 750 * ms} }, "leader lease of 0s: must be at least half of the heartbeat time-out"},
		"eager election":  {func(c *Config) { c.Timing = Timing{Heartbeat: 500 * ms, Election: 400 * ms, Lease: 400 * ms} }, "election time-out of 400ms: must be at least the heartbeat time-out, 500ms"},
		"no election":     {func(c *Config) { c.Timing = Timing{Heartbeat: 500 * ms, Election: time.Hour, Lease: 400 * ms} }, "election time-out of 1h0m0s: must be at most 1m0s"},
		"long lease":      {func(c *Config) { c.Timing = Timing{Heartbeat: 500 * ms, Election: 750 * ms, Lease: 600 * ms} }, "leader lease of 600ms: must be at most the heartbeat time-out, 500ms"},
		"short lease":     {func(c *Config) { c.Timing = Timing{Heartbeat: 500 * ms, Election: 750 * ms, Lease: 100 * ms} }, "leader lease of 100ms: must be at least half of the heartbeat time-out"},
	} {
		c := Config{DataDir: t.TempDir()}
		test.change(&c)
		err := c.withDefaults().validate()
		require.ErrorIs(t, err, ErrConfig, name)
		require.ErrorContains(t, err, test.want, name)
	}
}
