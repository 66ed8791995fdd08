package node

import (
	"io"
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testlog"
)

// eventOf returns an event as JSON. Its event_id is the same as its topic.
func eventOf(topic string) string {
	return `{"topic": "` + topic + `", "event_id": "` + topic + `", "timestamp": "2026-01-01T00:00:00Z", "source": "test", "payload": {}}`
}

// post sends a request to a node's API and returns the status and body of the response.
func post(t *testing.T, n *Node, path, body string, header ...string) (int, string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+n.Addr()+path, strings.NewReader(body))
	require.NoError(t, err)
	for i := 0; i < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	res, err := httpClientOf(n).Do(req)
	require.NoError(t, err)
	text, err := io.ReadAll(res.Body)
	require.NoError(t, err)
	require.NoError(t, res.Body.Close())
	return res.StatusCode, string(text)
}

func TestTopicsAreBounded(t *testing.T) {
	t.Parallel()
	c, log := testNode(t, "alone"), new(testlog.Buffer)
	c.MaxTopics, c.Logger = 5, slog.New(slog.NewTextHandler(log, nil))
	n := start(t, c)
	const soon = "there will soon be as many topics as are allowed"

	status, text := post(t, n, "/publish/batch", "["+eventOf("a")+","+eventOf("b")+","+eventOf("c")+"]")
	require.Equal(t, 200, status, text)
	require.NotContains(t, log.String(), soon)
	refused := `[` + eventOf("a") + "," + eventOf("d") + "," + eventOf("e") + "," + eventOf("f") + "," + eventOf("d") + "," + eventOf("g") + "]"
	const sixth = `would be topic 6; 5 are allowed (--max-topics): put what differs into event_id or payload`
	for _, prefer := range []string{"return=representation", "respond-async"} {
		status, text = post(t, n, "/publish/batch", refused, "Prefer", prefer)
		require.Equal(t, 422, status)
		require.Contains(t, text, `"errors":[{"pointer":"/3/topic","detail":"`+sixth+`"},{"pointer":"/5/topic","detail":"would be topic 7;`)
	}
	require.Equal(t, 3, n.group.Store.Topics(), "nothing of a refused batch is stored")

	status, text = post(t, n, "/publish/batch", "["+eventOf("d")+","+eventOf("e")+"]")
	require.Equal(t, 200, status, text)
	for _, prefer := range []string{"return=representation", "respond-async"} {
		status, text = post(t, n, "/publish", eventOf("f"), "Prefer", prefer)
		require.Equal(t, 422, status)
		require.Contains(t, text, `"errors":[{"pointer":"/topic","detail":"`+sixth+`"}]`)
	}
	_, err := n.Publish(t.Context(), oncelog.Event{Topic: "f", EventID: "1", Source: "test", Timestamp: time.Unix(1, 0), Payload: []byte("{}")})
	require.ErrorIs(t, err, oncelog.ErrInvalid)

	_, _, err = n.meters.CreateMeter(t.Context(), tokensMeter)
	require.NoError(t, err)
	awaitMeter(t, n, tokensMeter.Name)
	caller{t, n}.want("PUT /meters/tokens/thresholds", `{"notices":"f","total":[1]}`, 422, "only 5 are allowed")
	caller{t, n}.want("PUT /meters/tokens/thresholds", `{"notices":"e","total":[1]}`, 200)

	status, text = post(t, n, "/publish/batch", strings.Join([]string{eventOf("f"), eventOf("a"), "{", eventOf("g"), eventOf("e")}, "\n"),
		"Content-Type", "application/x-ndjson")
	require.Equal(t, 200, status)
	lines := strings.Split(text, "\n")
	require.JSONEq(t, `{"status":"invalid","line":1,"errors":[{"pointer":"/topic","detail":"`+sixth+`"}]}`, lines[0])
	require.Contains(t, lines[1], `{"status":"duplicate","topic":"a"`)
	require.Contains(t, lines[2], `{"status":"invalid","line":3,`)
	require.Contains(t, lines[3], `{"status":"invalid","line":4,"errors":[{"pointer":"/topic",`)
	require.Contains(t, lines[4], `{"status":"duplicate","topic":"e"`)
	require.Equal(t, 1, strings.Count(log.String(), soon))
}
