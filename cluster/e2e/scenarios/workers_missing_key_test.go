package scenarios

import (
	"encoding/json"
	"strconv"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/cluster/internal/simulated"
	"github.com/oncelog/oncelog/httpapi/client"
)

func TestAConsumerWithConditionsIsOnlyWarnedOfAMisspelledKey(t *testing.T) {
	inBubble(t, cluster.Options{Nodes: 1}, func(t *testing.T, c *simulated.Cluster) {
		log, err := c.Client()
		require.NoError(t, err)
		defer log.Close()
		published := 0
		store := func(source, payload string) {
			published++
			e := rig.Event("payment", strconv.Itoa(published))
			e.Source = source
			e.Payload = json.RawMessage(payload)
			_, err := log.Publish(t.Context(), e)
			require.NoError(t, err)
		}
		warningOf := func(name string, s oncelog.ConsumerSettings) string { return missingKeyWarning(t, log, name, s) }
		disputed := []string{"status=disputed"}
		byWhere := oncelog.ConsumerSettings{Where: disputed, Key: "/payload/dispute"}
		bySource := oncelog.ConsumerSettings{Source: "bank", Key: "/payload/dispute"}
		mistyped := oncelog.ConsumerSettings{Where: disputed, Key: "/payload/disptue"}

		store("shop", `{"status":"paid","card":"c1"}`)
		assert.Empty(t, warningOf("where", byWhere))
		assert.Empty(t, warningOf("source", bySource))
		assert.Contains(t, warningOf("early-typo", oncelog.ConsumerSettings{Where: disputed, Key: "/payload/crad"}), "did you mean")

		store("bank", `{"status":"disputed","dispute":"d1"}`)
		assert.Contains(t, warningOf("mistyped", mistyped), "did you mean")

		store("bank", `{"status":"disputed"}`)
		assert.Empty(t, warningOf("where", byWhere), "an earlier event has the key")
		assert.Empty(t, warningOf("source", bySource), "an earlier event has the key")
		assert.Contains(t, warningOf("mistyped", mistyped), "did you mean", "only an earlier event has the similar field")
		assert.Contains(t, warningOf("all", oncelog.ConsumerSettings{Key: "/payload/tenant"}), "share one lane")
	})
}

// missingKeyWarning creates a consumer, and returns the warning about its key, or "". It requires that PUT and GET agree.
func missingKeyWarning(t *testing.T, log *client.Client, name string, s oncelog.ConsumerSettings) string {
	t.Helper()
	var details []string
	ctx := client.OnWarning(t.Context(), func(w oncelog.Warning) {
		if w.Code == oncelog.WarnMissingKey {
			details = append(details, w.Detail)
		}
	})
	_, err := log.Consumer(ctx, name, s)
	require.NoError(t, err)
	_, err = log.ConsumerState(ctx, name)
	require.NoError(t, err)
	if len(details) == 0 {
		return ""
	}
	require.Equal(t, []string{details[0], details[0]}, details)
	return details[0]
}
