package scenarios

import (
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/cluster/internal/simulated"
)

func TestOnlyTheLeaderSaysThatItLeads(t *testing.T) {
	inBubble(t, cluster.Options{}, func(t *testing.T, c *simulated.Cluster) {
		const event = `{"topic":"order","event_id":"A17","timestamp":"2026-01-01T00:00:00Z","source":"shop","payload":{}}`
		leader := rig.Leader(t, c.Cluster)
		for _, n := range c.Nodes() {
			for path, body := range map[string]string{"/publish": event, "/publish/batch": "[" + event + "]"} {
				res, err := c.HTTPClient().Post(n.URL()+path, "application/json", strings.NewReader(body))
				require.NoError(t, err)
				require.NoError(t, res.Body.Close())
				require.Equal(t, http.StatusOK, res.StatusCode)
				require.Equal(t, n == leader, res.Header.Get("Oncelog-Leader") == "true", "%s%s, while %s leads", n, path, leader)
			}
		}
	})
}
