package billing

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster/clustertest"
)

func start(t *testing.T) *clustertest.Cluster {
	t.Helper()
	c := clustertest.Start(t, clustertest.WithClock(time.Date(2030, 1, 15, 0, 0, 0, 0, time.UTC)))
	_, err := c.Client().CreateMeter(t.Context(), oncelog.Meter{Name: "wallet", Topics: []string{"usage"}, Sum: "usd", Grants: "grant"})
	require.NoError(t, err)
	return c
}

func publish(t *testing.T, c *clustertest.Cluster, topic, id, payload string) error {
	t.Helper()
	event := oncelog.Event{Topic: topic, EventID: id, Source: "shop", Timestamp: c.Now(), Payload: []byte(payload)}
	if topic == "usage" {
		event.Limits = oncelog.Limits{"wallet": "0"}
	}
	_, err := c.Client().Publish(t.Context(), event)
	return err
}

func TestATrialExpires(t *testing.T) {
	c := start(t)
	require.NoError(t, publish(t, c, "grant", "trial", `{"usd": 5, "expires": "2030-01-29T00:00:00Z"}`))
	c.Advance(13 * 24 * time.Hour)
	require.NoError(t, publish(t, c, "usage", "r1", `{"usd": 1}`))
	c.AdvanceTo(time.Date(2030, 1, 29, 0, 0, 0, 0, time.UTC))
	require.ErrorIs(t, publish(t, c, "usage", "r2", `{"usd": 1}`), oncelog.ErrOverLimit)
}
