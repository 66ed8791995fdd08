package scenarios

import (
	"bufio"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/rig"
)

// A leader is paused, and the others elect a new one. Reads that were sent to the paused leader
// wait in its sockets until it resumes. It then still believes that it's the leader, but none of
// its responses may be stale.
func TestReadsOfAPausedLeaderAreNotFromThePast(t *testing.T) {
	t.Parallel()
	c := rig.Processes(t)
	for round := range 2 {
		old, err := c.Leader(t.Context())
		require.NoError(t, err)
		require.NoError(t, old.Pause())
		require.False(t, old.Alive())
		next, err := c.Leader(t.Context())
		require.NoError(t, err)
		require.NotEqual(t, old.Name(), next.Name())
		_, err = next.Client().Publish(t.Context(), rig.Event("meanwhile", time.Now().String()))
		require.NoError(t, err)
		// Every later response must include what is acknowledged now.
		want := round + 1

		const readers = 64
		var reading, sent sync.WaitGroup
		answers := make([]int, readers)
		sent.Add(readers)
		for i := range answers {
			reading.Go(func() { answers[i] = uniqueAt(t, old, &sent) })
		}
		sent.Wait()
		require.NoError(t, old.Continue())
		positions, err := positionsOf(old.Client().Events(t.Context(), oncelog.Query{}, oncelog.Linearizable))
		reading.Wait()
		require.NoError(t, err)
		require.Len(t, positions, want, "its first list has what it has missed")
		answered := 0
		for _, unique := range answers {
			if unique < 0 {
				continue // an error isn't a stale response
			}
			answered++
			require.GreaterOrEqual(t, unique, want, "round %d", round)
		}
		require.Positive(t, answered, "the old leader answers")
		require.NoError(t, c.WaitReady(t.Context()))
	}
	require.NoError(t, c.Check(t.Context()))
	require.NoError(t, c.Nodes()[0].Pause())
	require.NoError(t, c.Nodes()[0].Stop(t.Context()), "a paused node can be stopped in order")
}

// uniqueAt requests the number of unique events from a node over a new connection, and calls
// sent.Done when it has sent the request. If there is an error, it returns -1.
func uniqueAt(t *testing.T, n *cluster.Node, sent *sync.WaitGroup) int {
	var once sync.Once
	defer once.Do(sent.Done)
	conn, err := (&net.Dialer{}).DialContext(t.Context(), "tcp", n.Addresses().HTTP)
	if err != nil {
		return -1
	}
	defer func() { _ = conn.Close() }()
	if _, err := io.WriteString(conn, "GET /stats HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n"); err != nil {
		return -1
	}
	once.Do(sent.Done)
	_ = conn.SetReadDeadline(time.Now().Add(20 * time.Second))
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		return -1
	}
	defer func() { _ = resp.Body.Close() }()
	var stats struct {
		Unique int `json:"unique_processed_db"`
	}
	if resp.StatusCode != http.StatusOK || json.NewDecoder(resp.Body).Decode(&stats) != nil {
		return -1
	}
	return stats.Unique
}
