package main

import (
	"context"
	"os/exec"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/loadgen"
)

// A replica stops cleanly after a million events, and misses half a million. The time runs from its start
// until it has them all. Each round has new clusters.
func BenchmarkReturningReplica(b *testing.B) {
	binary, err := buildOncelog(b.Context(), b.TempDir())
	require.NoError(b, err)
	var ours, theirs time.Duration
	for b.Loop() {
		ours += returnToOncelog(b, binary)
		theirs += returnToJetStream(b)
	}
	b.ReportMetric(ours.Seconds()/float64(b.N), "oncelog-s")
	b.ReportMetric(theirs.Seconds()/float64(b.N), "jetstream-s")
}

const eventsBefore, eventsMissed, publishers = 1_000_000, 500_000, 4

func publishNew(b *testing.B, log loadgen.Publisher, events int64) {
	cfg := loadgen.DefaultConfig()
	cfg.Workload.Events, cfg.Workload.Duplicates, cfg.Workload.Seed = events, 0, uint64(events)
	cfg.Batch, cfg.Concurrency = 1000, publishers
	load, err := loadgen.New(cfg, log)
	require.NoError(b, err)
	require.Zero(b, load.Run(b.Context()).Unacked)
}

func returnToOncelog(b *testing.B, binary string) time.Duration {
	ctx := b.Context()
	log, err := startOncelog(ctx, binary, b.TempDir(), 0, nil)
	require.NoError(b, err)
	defer func() { require.NoError(b, log.Close()) }()
	nodes := log.(*onceLog).cluster
	publishNew(b, log, eventsBefore)
	require.NoError(b, nodes.WaitReady(ctx))
	require.NoError(b, nodes.Nodes()[2].Stop(ctx))
	publishNew(b, log, eventsMissed)

	begin := time.Now()
	require.NoError(b, nodes.Start(ctx))
	return time.Since(begin)
}

func returnToJetStream(b *testing.B) time.Duration {
	ctx, cancel := context.WithTimeout(b.Context(), 10*time.Minute)
	defer cancel()
	// The two connections go to the servers that stay.
	log, err := startJetStream(ctx, b.TempDir(), publishers, jetStreamOptions{sync: syncAlways, conns: 2, window: 1024})
	require.NoError(b, err)
	defer func() { require.NoError(b, log.Close()) }()
	j := log.(*jetStream)
	publishNew(b, log, eventsBefore)
	require.NoError(b, poll(ctx, j.checkReplicas))
	require.NoError(b, stopNATS(j.servers[2:]))
	publishNew(b, log, eventsMissed)

	begin, away := time.Now(), j.servers[2]
	away.cmd = exec.Command(away.cmd.Path, away.cmd.Args[1:]...)
	away.alive, err = away.cmd.StdinPipe()
	require.NoError(b, err)
	require.NoError(b, away.cmd.Start())
	// The leader's view of the replica may be ahead of the replica's store, which favors JetStream.
	require.NoError(b, poll(ctx, j.checkReplicas))
	return time.Since(begin)
}
