package main

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/loadgen"
)

func TestStopwatchMeasuresFromTheSending(t *testing.T) {
	t.Parallel()
	var watch stopwatch
	require.Zero(t, watch.latency())
	for took := time.Second; took > 0; took -= time.Millisecond {
		watch.record(loadgen.Operation{Start: time.Minute, End: time.Minute + took})
	}
	require.Equal(t, loadgen.Latency{P50: 500, P90: 900, P99: 990, P999: 999, Max: 1000}, watch.latency())
}

func TestALonePublisherSendsToTheLeaderOfJetStream(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("starts whole nodes, which -short leaves out")
	}
	log, err := startJetStream(t.Context(), t.TempDir(), 1, jetStreamOptions{sync: syncAlways, conns: 1, window: 1, toLeader: true})
	require.NoError(t, err)
	defer func() { require.NoError(t, log.Close()) }()
	j := log.(*jetStream)
	publisher := <-j.slots
	require.Equal(t, j.stream.CachedInfo().Cluster.Leader, publisher.Conn().ConnectedServerName())
}
