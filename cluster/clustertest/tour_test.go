package clustertest_test

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster/clustertest"
)

// TestTour follows one event through three real nodes. Each step prints the functions that do its work, in their order:
//
//	make tour
//
// When you read them, skip whatever mentions meters, limits, holds or eras. A plain event needs none of that.
func TestTour(t *testing.T) {
	t.Parallel()
	tour := guide{t}

	tour.step("1. Three nodes find each other, and elect a leader.")
	c := start(t)
	leader, follower := c.Leader(), c.Follower()
	tour.say("%s leads, and %s is one of its followers.", leader, follower)
	tour.show("gossip/rejoin.go", "joiner.round", "contacts the other nodes")

	// The topic and the event_id are the event's key. The sender chooses them, so a retry has the same key.
	const event = `{"topic":"order","event_id":"A-17","source":"shop",
		"timestamp":"2026-03-01T12:00:00Z","payload":{"item":"tea"}}`

	tour.step("2. The follower takes an event. It responds once a majority has it on disk.")
	response := publishAt(tour, follower, event)
	require.JSONEq(t, `{"status":"stored","topic":"order","event_id":"A-17","id":1}`, response)
	tour.show("httpapi/publish.go", "Server.publish", "decodes the request")
	tour.show("node/publish.go", "Node.publish", "queues the event for a batch")
	tour.show("node/internal/ingest/proposer.go", "Proposer.Run", "passes on each batch")
	tour.show("node/forward.go", "Node.submit", "sends that to the leader")
	tour.show("node/internal/ingest/sequencer.go", "Sequencer.Submit", "joins batches into an entry")
	tour.show("node/commit.go", "Node.commit", "has Raft replicate it")
	tour.show("raftfsm/fsm.go", "FSM.ApplyBatch", "applies it on every node")
	tour.show("raftfsm/store/txn.go", "Store.Write", "looks up topic and event_id")
	tour.show("raftfsm/store/dedup.go", "txn.decide", "stores it: that key is new")

	tour.step("3. The leader dies, and the other two elect a new one.")
	c.Crash(leader)
	successor := c.Leader()
	tour.say("%s is gone, and %s leads.", leader, successor)

	// No node drops a retry on arrival, because another node may be taking the same event at that moment. Raft first
	// puts all attempts into one order. Every node then decides on its own, and they all pick the same first attempt.
	tour.step("4. Suppose that the response was lost. The sender can only retry.")
	response = publishAt(tour, successor, event)
	require.JSONEq(t, `{"status":"duplicate","topic":"order","event_id":"A-17","id":1,"conflict":false}`, response)
	tour.say("The retry takes the same path, up to this line in txn.decide:")
	tour.show("raftfsm/store/dedup.go", "if v.isKnown()", "drops the duplicate")

	// A digest is a hash of a node's whole state.
	tour.step("5. The old leader returns and catches up. All copies agree.")
	c.Restart(leader)
	all := tour.statsAtOneEntry(c)
	for _, s := range all {
		tour.say("%s: received %d, unique %d, duplicates %d, digest %.19s…", s.Node, s.Received, s.Unique, s.Duplicates, s.Digest)
		require.Equal(t, []uint64{2, 1, 1}, []uint64{s.Received, s.Unique, s.Duplicates})
		require.Equal(t, all[0].Digest, s.Digest)
	}
}

// publishAt sends an event to one node with plain HTTP, as curl would, and returns the response's body.
func publishAt(tour guide, n *clustertest.Node, event string) string {
	tour.say("POST %s/publish (%s)\n%s", n.URL(), n, event)
	request, err := http.NewRequestWithContext(tour.Context(), http.MethodPost, n.URL()+"/publish", strings.NewReader(event))
	require.NoError(tour, err)
	request.Header.Set("Content-Type", "application/json")
	response, err := http.DefaultClient.Do(request)
	require.NoError(tour, err)
	defer func() { _ = response.Body.Close() }()
	body, err := io.ReadAll(response.Body)
	require.NoError(tour, err)
	tour.say("%s %s", response.Status, body)
	return string(body)
}
