package scenarios

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// Clients publish without waiting for receipts (202) while their node leaves the cluster.
func TestANodeLeavesWithoutLosingAcceptedEvents(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	ctx := t.Context()
	c := rig.InProcess(t, 3)
	leaving, stays := c.Nodes()[2], c.Nodes()[0]

	accepted := make([]int, 8)
	var clients sync.WaitGroup
	begun := make(chan struct{}, len(accepted))
	for i := range accepted {
		clients.Go(func() {
			for ; ; accepted[i]++ {
				event := fmt.Sprintf(`{"topic":"t%d","event_id":"%d","timestamp":%q,"source":"test","payload":{}}`, i, accepted[i], time.Now().Format(time.RFC3339))
				r, err := http.NewRequestWithContext(ctx, http.MethodPost, leaving.URL()+"/publish", strings.NewReader(event))
				if err != nil {
					t.Error(err)
					return
				}
				r.Header.Set("Content-Type", "application/json")
				r.Header.Set("Prefer", "respond-async")
				response, err := http.DefaultClient.Do(r)
				if err != nil {
					return
				}
				_ = response.Body.Close()
				if response.StatusCode != http.StatusAccepted {
					return
				}
				if accepted[i] == 100 {
					begun <- struct{}{}
				}
			}
		})
	}
	for range accepted {
		<-begun
	}
	_, err := stays.Client().Leave(ctx, leaving.Name(), false)
	require.NoError(t, err)
	clients.Wait()

	want := 0
	for _, n := range accepted {
		want += n
	}
	stats, err := stays.Client().Stats(ctx, oncelog.Linearizable)
	require.NoError(t, err)
	require.EqualValues(t, want, stats.Unique)
}
