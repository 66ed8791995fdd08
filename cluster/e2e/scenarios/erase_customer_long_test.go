//go:build long

package scenarios

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
)

// A customer has events, notices, rows in four meters, a refused event and an open hold. One command erases them,
// although one node is down, or frozen, until the command waits for it.
func TestOneCommandErasesACustomer(t *testing.T) {
	t.Parallel()
	nodetest.SkipShort(t)
	c, ctx := rig.Processes(t), t.Context()
	leader, err := c.Leader(ctx)
	require.NoError(t, err)
	log, away := leader.Client(), c.Nodes()[0]
	if away == leader {
		away = c.Nodes()[1]
	}
	command := func(args ...string) (*exec.Cmd, *bytes.Buffer) {
		cmd, out := exec.CommandContext(ctx, nodetest.Program(t), args...), new(bytes.Buffer)
		cmd.Env, cmd.Stdout, cmd.Stderr = append(os.Environ(), "ONCELOG_TARGETS="+leader.URL()), out, out
		t.Cleanup(func() { t.Logf("$ oncelog %s\n%s", strings.Join(args, " "), out) })
		require.NoError(t, cmd.Start())
		return cmd, out
	}
	meters := createCustomerMeters(t, c, log)
	serveCustomer(t, log, "bolt")
	for i, fault := range []struct{ begin, end func() error }{{away.Kill, away.Start}, {away.Pause, away.Continue}} {
		name := fmt.Sprint(rig.SecretMark, i)
		serveCustomer(t, log, name)
		require.NoError(t, c.Check(ctx))
		require.NotEmpty(t, rig.FilesWith(t, away.Dir(), name))
		require.NoError(t, fault.begin())

		erase, out := command("erase", "--where", "customer="+name, "--meters", "--reason", "ticket 4711", "--yes", "--wait")
		require.NoError(t, c.Await(ctx, "the rows to be forgotten", func(ctx context.Context) error {
			all, err := log.Erasures(ctx)
			if err == nil && len(all.Recent) < (i+1)*(1+len(meters)) {
				err = errors.New("a request is missing")
			}
			return err
		}))
		require.NoError(t, fault.end())
		require.NoError(t, erase.Wait())
		require.Contains(t, out.String(), "erased 7 events and 8 rows in 4 meters")
		for _, n := range c.Nodes() {
			require.Empty(t, rig.FilesWith(t, n.Dir(), name), n.Name())
		}
	}
	list, out := command("erasures")
	require.NoError(t, list.Wait())
	require.Contains(t, out.String(), "forgot 3 rows of the meter models; ticket 4711")
	require.Contains(t, out.String(), "Erased in total: 14 events. No node's files contain erased events.")
	for _, name := range meters {
		totals, err := log.MeterTotals(ctx, name, oncelog.MeterQuery{Held: true}, oncelog.Linearizable)
		require.NoError(t, err)
		require.Equal(t, uint64(3), totals.Count, "%s keeps bolt's rows", name)
	}
	require.NoError(t, c.Check(ctx))
}

func createCustomerMeters(t *testing.T, c *cluster.Cluster, log *client.Client) (names []string) {
	for name, by := range map[string]string{
		"tokens": "customer", "models": "model,customer", "usage": "customer,model", "regions": "region,customer,plan",
	} {
		_, err := log.CreateMeter(t.Context(), oncelog.Meter{
			Name: name, Topics: []string{"usage"}, Sum: "tokens", By: strings.Split(by, ","),
		})
		require.NoError(t, err)
		require.NoError(t, c.Await(t.Context(), "the thresholds of "+name, func(ctx context.Context) error {
			_, err := log.SetThresholds(ctx, name, oncelog.Thresholds{Notices: "billing", Total: []string{"20", "30"}})
			return err
		}))
		names = append(names, name)
	}
	return names
}

// serveCustomer stores three events that cause four notices, has one refused, and leaves a hold open.
func serveCustomer(t *testing.T, log *client.Client, name string) {
	use := func(model string) oncelog.Event {
		e, err := oncelog.NewEvent("usage", fmt.Sprintf(`{%s"customer":%q,"tokens":10}`, model, name))
		require.NoError(t, err)
		return e
	}
	_, err := log.PublishBatch(t.Context(), []oncelog.Event{use(`"model":"large",`), use(`"model":"",`), use("")})
	require.NoError(t, err)
	tooMuch := use("")
	tooMuch.Limits = oncelog.Limits{"tokens": "1"}
	_, err = log.Publish(t.Context(), tooMuch)
	require.ErrorIs(t, err, oncelog.ErrOverLimit)
	_, err = log.Hold(t.Context(), oncelog.NewHold(use(""), oncelog.Limits{"tokens": "100"}))
	require.NoError(t, err)
}
