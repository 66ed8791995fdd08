//go:build long

package scenarios

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/nodetest"
	"github.com/oncelog/oncelog/cluster/internal/releases"
	"github.com/oncelog/oncelog/cluster/internal/rig"
)

// Version 0.7.0 knows nothing of columns, which contain plain values. Its erasures must still leave none behind.
func TestGoingBackWithColumns(t *testing.T) {
	t.Parallel()
	for name, index := range map[string][]string{"without an index": nil, "with an index": {"customer"}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			goBackWithColumns(t, index)
		})
	}
}

func goBackWithColumns(t *testing.T, index []string) {
	t.Helper()
	const events = 2000
	this, earlier, ctx := nodetest.Program(t), releases.BeforeJournal.Build(t), t.Context()
	columns := []string{"customer", "tokens", "amount"}
	c := rig.New(t, this, cluster.Options{Nodes: 1, Columns: columns})
	n := c.Nodes()[0]
	rig.Spec(n).Index = index
	restart := func(program string, columns []string) {
		t.Helper()
		require.NoError(t, c.Stop(ctx))
		rig.Spec(n).Binary = program
		rig.Spec(n).Columns = columns
		require.NoError(t, c.Start(ctx))
	}

	require.NoError(t, c.Start(ctx))
	secret := rig.Event(rig.UsageTopic, "secret")
	secret.Payload = fmt.Appendf(nil, `{"customer":%q,"tokens":7}`, rig.SecretMark)
	receipt, err := n.Client().Publish(ctx, secret)
	require.NoError(t, err)
	rig.PublishUsage(t, c, 1, events)
	// The newest few events may stay without columns.
	awaitColumns(t, c, events*9/10)
	require.True(t, rig.HasInColumns(n, rig.SecretMark))
	before := usageTotals(t, n)

	restart(earlier, nil)
	require.Equal(t, before, usageTotals(t, n))
	require.NoError(t, c.Await(ctx, "the erasure", func(ctx context.Context) error {
		_, err := n.Client().Erase(ctx, oncelog.Erasure{IDs: []uint64{receipt.ID}})
		return err
	}))
	rig.AwaitPurged(t, c)
	require.Empty(t, rig.FilesWith(t, n.Dir(), rig.SecretMark))
	after := usageTotals(t, n)
	require.EqualValues(t, events-1, after[0].Count)
	require.EqualValues(t, 1, after[0].Erased)

	restart(this, columns)
	require.Equal(t, after, usageTotals(t, n))
	awaitColumns(t, c, events)
	require.Equal(t, after, usageTotals(t, n))
	require.Empty(t, rig.FilesWith(t, n.Dir(), rig.SecretMark))
}

// awaitColumns waits until the first node has columns for the events of [rig.PublishUsage] up to a position.
func awaitColumns(t *testing.T, c *cluster.Cluster, position uint64) {
	t.Helper()
	n := c.Nodes()[0]
	require.NoError(t, c.Await(t.Context(), "the columns", func(context.Context) error {
		if rig.FileCovering(n, position) == "" || !rig.HasInColumns(n, "customer-") {
			return errors.New("no file has them")
		}
		return nil
	}))
}

// usageTotals returns some totals of the events of [rig.PublishUsage]. The first has all events.
func usageTotals(t *testing.T, n *cluster.Node) (all []oncelog.Totals) {
	t.Helper()
	var functions []oncelog.Function
	// The earlier version has no percentiles.
	for _, kind := range slices.DeleteFunc(oncelog.FunctionKinds(), oncelog.FunctionKind.IsPercentile) {
		functions = append(functions, kind.Of("amount"))
	}
	for _, a := range []oncelog.Aggregation{
		{By: []string{"customer"}},
		{Query: oncelog.Query{Where: []string{"tokens<2500"}}, Window: "minute"},
		{Query: oncelog.Query{Where: []string{"customer=customer-7", "customer=" + rig.SecretMark}}},
	} {
		a.Functions = functions
		totals, err := n.Client().Aggregate(t.Context(), a, oncelog.Linearizable)
		require.NoError(t, err)
		all = append(all, totals)
	}
	return all
}
