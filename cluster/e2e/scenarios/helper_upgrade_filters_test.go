//go:build long

package scenarios

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// requireNoFilters is for a cluster in which only the first node knows the conditions of consumers, and
// rules for prefixes or forever. The other nodes would deliver or remove the wrong events, so no node may
// accept any of these.
func requireNoFilters(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	setRule := func(rule oncelog.RetentionRule) func(context.Context, *client.Client) error {
		return func(ctx context.Context, log *client.Client) error { return log.SetRetention(ctx, rule) }
	}
	for name, request := range map[string]func(context.Context, *client.Client) error{
		"prefix":  setRule(oncelog.RetentionRule{Topic: "usage.*", MaxEvents: 1}),
		"forever": setRule(oncelog.RetentionRule{Topic: "invoice", Forever: true}),
		"conditions": func(ctx context.Context, log *client.Client) error {
			_, err := log.Consumer(ctx, "alerts", oncelog.ConsumerSettings{Where: []string{"level=error"}})
			return err
		},
	} {
		rejection := awaitNotReady(t, c, func(ctx context.Context) error { return request(ctx, c.Nodes()[0].Client()) })
		require.Contains(t, rejection.Detail, "an earlier version", name)
		require.ErrorIs(t, request(t.Context(), c.Nodes()[1].Client()), errors.ErrUnsupported, name)
	}
	for _, n := range c.Nodes() {
		require.NoError(t, c.Await(t.Context(), "no rule and no consumer", func(ctx context.Context) error {
			rules, err := n.Client().Retention(ctx)
			require.Empty(t, rules, n.Name())
			consumers, other := n.Client().Consumers(ctx)
			require.Empty(t, consumers, n.Name())
			return errors.Join(err, other)
		}))
	}
	require.Len(t, c.Alive(), len(c.Nodes()))
}

// awaitHeldBackBy requires that a request gets 503 because of an older node. The error can name an upgraded node at
// first, until that node has responded in time with its new version.
func awaitHeldBackBy(t *testing.T, c *cluster.Cluster, older *cluster.Node, request func(context.Context) error) {
	t.Helper()
	require.NoError(t, c.Await(t.Context(), "an error that names "+older.Name(), func(context.Context) error {
		if detail := awaitNotReady(t, c, request).Detail; !strings.Contains(detail, older.Name()) {
			return errors.New(detail)
		}
		return nil
	}))
}

// awaitNotReady requires that a request gets 503 because the cluster isn't ready for it.
func awaitNotReady(t *testing.T, c *cluster.Cluster, request func(context.Context) error) *wire.Problem {
	t.Helper()
	var rejection error
	require.NoError(t, c.Await(t.Context(), "a response that isn't about an election", func(ctx context.Context) error {
		if rejection = request(ctx); errors.Is(rejection, oncelog.ErrNotReady) {
			return nil
		}
		return rejection
	}))
	problem, ok := errors.AsType[*wire.Problem](rejection)
	require.True(t, ok, "the request is refused")
	require.Equal(t, http.StatusServiceUnavailable, problem.Status)
	return problem
}
