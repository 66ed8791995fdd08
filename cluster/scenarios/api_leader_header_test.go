package scenarios

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster/internal/rig"
)

func TestOnlyTheLeaderSaysThatItLeads(t *testing.T) {
	t.Parallel()
	c := rig.Processes(t)
	const event = `{"topic":"order","event_id":"A17","timestamp":"2026-01-01T00:00:00Z","source":"shop","payload":{}}`
	// The leader may change at any time, so one round of correct responses is enough.
	require.NoError(t, c.Await(t.Context(), "responses that show the leader", func(ctx context.Context) error {
		leader, err := c.Leader(ctx)
		require.NoError(t, err)
		for _, n := range c.Nodes() {
			for path, body := range map[string]string{"/publish": event, "/publish/batch": "[" + event + "]"} {
				res, err := http.Post(n.URL()+path, "application/json", strings.NewReader(body))
				require.NoError(t, err)
				require.NoError(t, res.Body.Close())
				if says := res.Header.Get("Oncelog-Leader"); res.StatusCode != http.StatusOK || (says == "true") != (n == leader) {
					return fmt.Errorf("%s leads, and %s%s responds with %s and Oncelog-Leader %q", leader, n, path, res.Status, says)
				}
			}
		}
		return nil
	}))
}
