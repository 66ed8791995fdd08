package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/loadgen"
	"github.com/oncelog/oncelog/node/testenv"
)

// replicaVariable makes the test binary run the example instead.
const replicaVariable = "EMBEDDED_TEST_REPLICA"

func TestMain(m *testing.M) {
	if os.Getenv(replicaVariable) != "" {
		main()
		return
	}
	m.Run()
}

func TestEachOrderGetsOneInvoiceThroughRestartsAndKills(t *testing.T) {
	testenv.Slow(t)
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	// This cluster never starts. It only provides ports and directories.
	plan, err := cluster.NewInProcess(cluster.Options{Dir: t.TempDir()})
	require.NoError(t, err)
	defer func() { require.NoError(t, plan.Close()) }()
	var join, targets []string
	for _, n := range plan.Nodes() {
		join = append(join, n.Addresses().Gossip)
		targets = append(targets, n.URL()+"/oncelog/")
	}
	start := func(i int) *exec.Cmd {
		n := plan.Nodes()[i]
		at := n.Addresses()
		replica := exec.CommandContext(ctx, os.Args[0], "-name", n.Name(), "-dir", n.Dir(),
			"-http", at.HTTP, "-raft", at.Raft, "-gossip", at.Gossip, "-join", strings.Join(join, ","))
		replica.Env = append(os.Environ(), replicaVariable+"=1")
		replica.Stderr = t.Output()
		require.NoError(t, replica.Start())
		t.Cleanup(func() { _ = replica.Wait() })
		return replica
	}
	connect := func(targets ...string) *client.Client {
		log, err := client.New(targets)
		require.NoError(t, err)
		t.Cleanup(log.Close)
		_, err = log.Stats(ctx, oncelog.Linearizable)
		require.NoError(t, err)
		return log
	}
	replicas := []*exec.Cmd{start(0), start(1), start(2)}
	for _, target := range targets {
		connect(target)
	}
	shop := connect(targets...)

	var acked loadgen.Meter
	config := loadgen.DefaultConfig()
	config.Workload.Topics, config.Rate, config.Batch, config.Concurrency = []string{"order"}, 100, 1, 4
	config.History = acked.Record
	load, err := loadgen.New(config, shop)
	require.NoError(t, err)
	report := make(chan loadgen.Report, 1)
	go func() { report <- load.Run(ctx) }()
	for _, signal := range []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL} {
		for i, replica := range replicas {
			require.NoError(t, replica.Process.Signal(signal))
			err := replica.Wait()
			require.Equal(t, signal == syscall.SIGTERM, err == nil, "%v", err)
			require.NoError(t, acked.WaitAcked(ctx, acked.Acked()+20), "the other two keep taking orders")
			replicas[i] = start(i)
			connect(targets[i])
		}
	}
	load.Finish()
	require.Empty(t, (<-report).Errors)

	testenv.Eventually(t, func() bool {
		state, err := shop.ConsumerState(ctx, "invoicing")
		require.NoError(t, err)
		return state.Lag == 0 && state.Failing == 0
	}, 2*time.Minute, 50*time.Millisecond)
	byTopic := make(map[string][]string)
	for e, err := range shop.Events(ctx, oncelog.Query{}, oncelog.Linearizable) {
		require.NoError(t, err)
		byTopic[e.Topic] = append(byTopic[e.Topic], fmt.Sprintf("%s %s", e.EventID, e.Payload))
	}
	require.Greater(t, len(byTopic["order"]), 50)
	require.ElementsMatch(t, byTopic["order"], byTopic["invoice"])
}
