package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/client"
)

// earlierData is a data directory that an earlier release has written. See testdata/README.md.
type earlierData struct {
	t      *testing.T
	config Config
	// responses has what that release responded to each path.
	responses map[string]any
	// start sets node and log.
	node *Node
	log  *client.Client
}

func unpackEarlierData(t *testing.T, name string) *earlierData {
	t.Helper()
	d := &earlierData{t: t, config: testNode(t, "alone")}
	d.config.DataDir = unpackFixture(t, name, &d.responses)
	return d
}

func (d *earlierData) start() {
	d.t.Helper()
	d.node = start(d.t, d.config)
	awaitReady(d.t, d.node)
	log, err := d.node.Client()
	require.NoError(d.t, err)
	d.t.Cleanup(log.Close)
	d.log = log
}

// call sends a request that must succeed, and returns the decoded response.
func (d *earlierData) call(method, path, body string) (response any) {
	d.t.Helper()
	r := httptest.NewRequestWithContext(d.t.Context(), method, "http://localhost"+path, strings.NewReader(body))
	r.Header.Set("Content-Type", "application/json")
	w := httptest.NewRecorder()
	d.node.Handler().ServeHTTP(w, r)
	require.Equal(d.t, http.StatusOK, w.Code, "%s: %s", path, w.Body)
	require.NoError(d.t, json.Unmarshal(w.Body.Bytes(), &response))
	return response
}

// requireSameResponses compares the node's responses with the earlier release's. They may have new fields.
func (d *earlierData) requireSameResponses() {
	d.t.Helper()
	require.NotEmpty(d.t, d.responses)
	for path, want := range d.responses {
		got := d.call(http.MethodGet, path, "")
		dropNewFields(got, want)
		require.Equal(d.t, want, got, path)
	}
}

// dropNewFields removes the fields that earlier doesn't have from a JSON value.
func dropNewFields(value, earlier any) {
	switch value := value.(type) {
	case map[string]any:
		fields, _ := earlier.(map[string]any)
		for name := range value {
			if field, ok := fields[name]; ok {
				dropNewFields(value[name], field)
			} else {
				delete(value, name)
			}
		}
	case []any:
		items, _ := earlier.([]any)
		for i := range min(len(value), len(items)) {
			dropNewFields(value[i], items[i])
		}
	}
}

// publishOrders publishes the orders from 1 to last. The directory must already have those up to known.
func (d *earlierData) publishOrders(known, last uint64) {
	d.t.Helper()
	var orders []oncelog.Event
	var want []oncelog.Receipt
	for id := uint64(1); id <= last; id++ {
		e := oncelog.Event{
			Topic: "order", EventID: strconv.FormatUint(id, 10), Source: "shop",
			Timestamp: time.Date(2026, 12, 1, 0, 0, 0, 0, time.UTC),
			Payload:   fmt.Appendf(nil, `{"customer":"c%d","cents":%d}`, id%3, id),
		}
		status := oncelog.Stored
		if id <= known {
			status = oncelog.Duplicate
		}
		orders = append(orders, e)
		want = append(want, oncelog.Receipt{Key: e.Key(), Status: status, ID: id})
	}
	receipts, err := d.log.PublishBatch(d.t.Context(), orders)
	require.NoError(d.t, err)
	require.Equal(d.t, want, receipts)
}

// work runs a worker until the consumer has settled all events, and returns each delivery as "position/attempt".
// The worker rejects the event at the position failing each time.
func (d *earlierData) work(name string, failing uint64) (deliveries []string) {
	d.t.Helper()
	ctx, stop := context.WithTimeout(d.t.Context(), time.Minute)
	defer stop()
	consumer, err := d.log.AwaitConsumer(ctx, name, func(error) {})
	require.NoError(d.t, err)
	for claim, err := range consumer.Claims(ctx, 1) {
		require.NoError(d.t, err)
		e := claim.Events[0]
		deliveries = append(deliveries, fmt.Sprintf("%d/%d", e.ID, e.Attempt))
		if e.ID == failing {
			claim.Fail(e.ID, oncelog.RetryAfter(errors.New("still failing"), 0))
			continue
		}
		claim.Done()
		if e.ID == lastConsumedOrder {
			break
		}
	}
	state, err := d.log.ConsumerState(d.t.Context(), name)
	require.NoError(d.t, err)
	require.EqualValues(d.t, lastConsumedOrder, state.Done, "after %v", deliveries)
	return deliveries
}

// lastConsumedOrder follows the six orders in the fixtures of consumers.
const lastConsumedOrder = 7

// deadLetters describes each of a consumer's dead letters.
func (d *earlierData) deadLetters(name string) (letters []string) {
	d.t.Helper()
	for letter, err := range d.log.DeadLetters(d.t.Context(), name) {
		require.NoError(d.t, err)
		letters = append(letters, fmt.Sprintf("%d/%d %s", letter.ID, letter.Attempts, letter.Reason))
	}
	return letters
}

func TestEarlierConsumersCarryOn(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"consumers-94aa15ca", "consumers-0.13.0"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d := unpackEarlierData(t, name)
			d.start()
			d.requireSameResponses()
			d.publishOrders(6, lastConsumedOrder)

			// A worker can still acknowledge the claim that it got from the earlier release.
			claimed, err := d.log.ConsumerState(t.Context(), "claimed")
			require.NoError(t, err)
			require.Len(t, claimed.Claims, 1)
			d.call(http.MethodPost, "/consumers/claimed/ack", fmt.Sprintf(`{"claim":%d,"through":4}`, claimed.Claims[0].Claim))
			require.Equal(t, []string{"5/1", "6/1", "7/1"}, d.work("claimed", 0))

			// The earlier failure counts toward the limit of three attempts.
			require.Equal(t, []string{"2/2", "2/3", "3/1", "4/1", "5/1", "6/1", "7/1"}, d.work("failing", 2))
			require.Equal(t, []string{"2/3 still failing"}, d.deadLetters("failing"))

			require.Equal(t, []string{"7/1"}, d.work("dead", 0))
			require.Equal(t, []string{"6/1 no such customer"}, d.deadLetters("dead"))
			dead, err := d.log.AwaitConsumer(t.Context(), "dead", nil)
			require.NoError(t, err)
			var retried []uint64
			require.NoError(t, dead.RunDead(t.Context(), func(_ context.Context, e client.Delivery) error {
				retried = append(retried, e.ID)
				return nil
			}))
			require.Equal(t, []uint64{6}, retried)
			require.Empty(t, d.deadLetters("dead"))
		})
	}
}

func TestAnEarlierIndexAnswersAndGrows(t *testing.T) {
	t.Parallel()
	d := unpackEarlierData(t, "index-0.7.0")
	d.config.Index = []string{"customer"}
	d.requireFileIsUsedAndGrows(func(m *oncelog.Member) uint64 {
		if m.Index == nil {
			return 0
		}
		return m.Index.Through
	})
}

func TestEarlierColumnsAnswerAndGrow(t *testing.T) {
	t.Parallel()
	d := unpackEarlierData(t, "columns-0.8.0")
	d.config.Columns = []string{"customer", "cents"}
	d.requireFileIsUsedAndGrows(func(m *oncelog.Member) uint64 {
		if m.Columns == nil {
			return 0
		}
		return m.Columns.Covered
	})
}

// requireFileIsUsedAndGrows starts a node whose store/index has one file with 60 orders, and adds 90 more.
// covered returns how many events the node's files cover.
func (d *earlierData) requireFileIsUsedAndGrows(covered func(*oncelog.Member) uint64) {
	t := d.t
	t.Helper()
	awaitCovered := func(want uint64) {
		require.EventuallyWithT(t, func(collect *assert.CollectT) {
			view, err := d.log.Cluster(t.Context())
			require.NoError(collect, err)
			require.Len(collect, view.Nodes, 1)
			require.Equal(collect, want, covered(&view.Nodes[0]))
		}, time.Minute, 20*time.Millisecond)
	}
	paths, err := filepath.Glob(filepath.Join(indexDir(d.config), "*"))
	require.NoError(t, err)
	require.Len(t, paths, 1)
	longAgo := time.Unix(1e9, 0)
	require.NoError(t, os.Chtimes(paths[0], longAgo, longAgo))

	d.start()
	awaitCovered(60)
	d.requireSameResponses()
	file, err := os.Stat(paths[0])
	require.NoError(t, err)
	require.WithinDuration(t, longAgo, file.ModTime(), 0, "the node has rebuilt the file")

	d.publishOrders(60, 150)
	awaitCovered(150)
	var want, found []uint64
	for id := uint64(1); id <= 150; id += 3 {
		want = append(want, id)
	}
	for r, err := range d.log.Events(t.Context(), oncelog.Query{Where: []string{"customer=c1"}}, oncelog.Linearizable) {
		require.NoError(t, err)
		found = append(found, r.ID)
	}
	require.Equal(t, want, found)

	sums := oncelog.Aggregation{By: []string{"customer"}, Functions: []oncelog.Function{oncelog.Sum.Of("cents")}}
	totals, err := d.log.Aggregate(t.Context(), sums, oncelog.Linearizable)
	require.NoError(t, err)
	var rows []string
	for _, row := range totals.Rows {
		rows = append(rows, fmt.Sprint(row.By[0].Text, " ", row.Count, " ", row.Values[0].Text))
	}
	require.Equal(t, []string{"c0 50 3825", "c1 50 3725", "c2 50 3775"}, rows)
}
