package node

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// request sends a request to a node's API and returns the status and body of the response.
func request(t *testing.T, n *Node, method, path, body string) (int, string) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, "http://"+n.Addr()+path, strings.NewReader(body))
	require.NoError(t, err)
	res, err := httpClientOf(n).Do(r)
	require.NoError(t, err)
	text, err := io.ReadAll(res.Body)
	require.NoError(t, err)
	require.NoError(t, res.Body.Close())
	return res.StatusCode, string(text)
}

// Each request goes to a different node than the previous one, and sees its effects.
func TestConsumersAtEveryNode(t *testing.T) {
	t.Parallel()
	nodes := startCluster(t)
	_, err := nodes[0].service().PublishBatch(t.Context(), keyed(0, 20))
	require.NoError(t, err)
	for i, step := range []struct {
		method, path, body string
		status             int
		want               string // a part of the body
	}{
		{"GET", "/consumers/c", "", 404, `"code":"not_found"`},
		{"PUT", "/consumers/c", `{"topics":["order"],"key":"/payload/customer","lanes":1}`, 201, `"lag":20`},
		{"PUT", "/consumers/c", `{"max_attempts":2}`, 200, `"lanes":1,"lease_seconds":30,"max_attempts":2,"done":0,"lag":20`},
		{"PUT", "/consumers/c", `{"lanes":2}`, 409, `"code":"fixed"`},
		{"PUT", "/consumers/d", `{"after":21}`, 409, `"code":"cursor_ahead","last_id":20,"log":"`},
		{"GET", "/consumers", "", 200, `[{"name":"c",`},
		{"POST", "/consumers/c/claim", `{"member":"a","limit":10}`, 200, `"through":10,"events":[{"id":1,"topic":"order",`},
		{"POST", "/consumers/c/claim", `{"member":"b"}`, 200, `{"claim":0,"events":[],`},
		{"GET", "/consumers/c", "", 200, `"claims":[{"claim":1,"member":"a","lanes":[0],"through":10,`},
		{"POST", "/consumers/c/ack", `{"claim":1,"events":[4]}`, 200, `{"claim":1,"left":6,"lease_seconds":30}`},
		{"POST", "/consumers/c/ack", `{"claim":1,"failed":[{"id":7}]}`, 422, `"pointer":"/failed/0/id"`},
		{"POST", "/consumers/c/ack", `{"claim":1,"failed":[{"id":5,"reason":"bad","give_up":true}]}`, 200, `"claim":1`},
		{"POST", "/consumers/c/ack", `{"claim":1,"through":10}`, 409, `"code":"claim_lost"`},
		{"GET", "/consumers/c/dead", "", 200, `[{"id":5,"topic":"order",`},
		{"DELETE", "/consumers/c/dead/5", "", 204, ""},
		{"DELETE", "/consumers/c/dead/5", "", 404, `"code":"not_found"`},
		{"POST", "/consumers/c/claim", `{"member":"b"}`, 200, `"events":[{"id":6,`},
		{"POST", "/consumers/c/seek", `{"after":19}`, 200, `"done":19,"lag":1,`},
		{"POST", "/consumers/c/claim", `{"member":"b"}`, 200, `"events":[{"id":20,`},
		{"POST", "/consumers/c/seek", `{"after":"last"}`, 200, `"done":20,"lag":0,"oldest":null,"dead":0,"claims":[],`},
		{"DELETE", "/consumers/c", "", 204, ""},
		{"POST", "/consumers/c/claim", `{"member":"b"}`, 404, `"code":"not_found"`},
	} {
		status, text := request(t, nodes[i%3].Node, step.method, step.path, step.body)
		require.Equal(t, step.status, status, "%s %s %s: %s", step.method, step.path, step.body, text)
		require.Contains(t, text, step.want, "%s %s %s", step.method, step.path, step.body)
	}
}

// A worker is waiting at a node that stops. It gets an empty response, and continues at another
// node.
func TestWaitingClaimAtANodeThatStops(t *testing.T) {
	t.Parallel()
	nodes := startCluster(t)
	status, text := request(t, nodes[0].Node, "PUT", "/consumers/c", "")
	require.Equal(t, 201, status, text)
	closed := make(chan error, 1)
	go func() {
		for nodes[1].consumers.Waiting()["c"] == 0 && t.Context().Err() == nil {
			time.Sleep(time.Millisecond)
		}
		closed <- nodes[1].Close()
	}()
	status, text = request(t, nodes[1].Node, "POST", "/consumers/c/claim", `{"member":"a","wait":30}`)
	require.Equal(t, 200, status)
	require.Contains(t, text, `"events":[]`)
	require.NoError(t, <-closed)
	_, err := nodes[0].Publish(t.Context(), someEvent("x"))
	require.NoError(t, err)
	_, text = request(t, nodes[2].Node, "POST", "/consumers/c/claim", `{"member":"a","wait":30}`)
	require.Contains(t, text, `"events":[{"id":1,`)
}

// If a name is invalid for a consumer, the request must fail before it reaches the log.
func TestRemoveAConsumerOfABadName(t *testing.T) {
	t.Parallel()
	n := start(t, testNode(t, "alone"))
	awaitReady(t, n)
	status, text := request(t, n, "PUT", "/consumers/c", "")
	require.Equal(t, 201, status, text)
	for _, path := range []string{"/consumers/a%20b", "/consumers/a%20b/dead/1"} {
		status, text := request(t, n, "DELETE", path, "")
		require.Equal(t, 404, status, "%s: %s", path, text)
	}
}
