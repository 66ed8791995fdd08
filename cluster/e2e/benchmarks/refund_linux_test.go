//go:build long

package benchmarks

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
)

// BenchmarkRefund has "oncelog refund" take back every hundredth of 10 million charges, on three nodes without an index.
// It then does that for another hundredth, but interrupts the command halfway, and repeats it. Run it with -benchtime 1x.
func BenchmarkRefund(b *testing.B) {
	events := benchSize(b, eventsVariable, 10_000_000) / batchEvents * batchEvents
	ctx, charges, program := b.Context(), events/100, nodetest.Program(b)
	c, err := cluster.StartProcesses(ctx, program, cluster.Options{Timeout: 20 * time.Minute, Dir: b.TempDir()})
	require.NoError(b, err)
	defer func() { require.NoError(b, c.Close()) }()
	log, err := c.Client()
	require.NoError(b, err)
	defer log.Close()
	storeCharges(b, log, events)

	command := func(model string) *exec.Cmd {
		cmd := exec.CommandContext(ctx, program, "refund", "--topic", "usage", "--where", "model="+model, "--yes",
			"--output", "json", "--targets", strings.Join(c.Targets(), ","))
		cmd.Stderr = os.Stdout // for its progress
		return cmd
	}
	// finish runs a command to its end, and returns how many of its charges were already refunded.
	finish := func(cmd *exec.Cmd, metric string) int {
		begin := time.Now()
		out, err := cmd.Output()
		require.NoError(b, err)
		b.ReportMetric(time.Since(begin).Seconds(), metric)
		var result struct {
			Charges int `json:"charges"`
			Earlier int `json:"already_refunded"`
		}
		require.NoError(b, json.Unmarshal(out, &result))
		require.Equal(b, charges, result.Charges+result.Earlier)
		return result.Earlier
	}
	for b.Loop() {
		whole, before := command("m1"), cpuSeconds(b, c)
		require.Zero(b, finish(whole, "s/whole"))
		b.ReportMetric(cpuSeconds(b, c)-before, "cpu-s/nodes")
		b.ReportMetric((whole.ProcessState.UserTime() + whole.ProcessState.SystemTime()).Seconds(), "cpu-s/command")

		interrupted := command("m2")
		require.NoError(b, interrupted.Start())
		require.NoError(b, c.Await(ctx, "half of the refunds", func(ctx context.Context) error {
			_, err := log.Event(ctx, uint64(events+charges+charges/2))
			return err
		}))
		require.NoError(b, interrupted.Process.Signal(os.Interrupt))
		require.Error(b, interrupted.Wait(), "the command ended before its interruption, so the log is too small")
		require.GreaterOrEqual(b, finish(command("m2"), "s/continued"), charges/2)
	}
	totals, err := log.MeterTotals(ctx, "wallet", oncelog.MeterQuery{Ungrouped: true}, oncelog.Linearizable)
	require.NoError(b, err)
	require.Equal(b, strconv.Itoa(events-2*charges), totals.Rows[0].Values[0].Text, "each charge is refunded once")
}

// storeCharges creates a balance, and charges $1 for each event. The events take turns among 100 models.
func storeCharges(b *testing.B, log *client.Client, events int) {
	b.Helper()
	_, err := log.CreateMeter(b.Context(), oncelog.Meter{
		Name: "wallet", Topics: []string{"usage", "refund"}, Sum: "usd", By: []string{"customer"}, Grants: "grant",
	})
	require.NoError(b, err)
	var filling errgroup.Group
	filling.SetLimit(batchers)
	for range events / batchEvents {
		filling.Go(func() error {
			batch := make([]oncelog.Event, batchEvents)
			for i := range batch {
				batch[i] = rig.Event("usage", fmt.Sprintf("%016x%016x", rand.Uint64(), rand.Uint64()))
				batch[i].Payload = fmt.Appendf(nil, `{"customer":"c%d","model":"m%d","tokens":%d,"usd":1}`,
					rand.N(manyCustomers), i%100, rand.N(4000))
			}
			_, err := log.PublishBatch(b.Context(), batch)
			return err
		})
	}
	require.NoError(b, filling.Wait())
}
