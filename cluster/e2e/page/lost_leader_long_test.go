//go:build long

package page

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/internal/testkit/browsertest"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/loadgen"
)

const (
	verdict = `document.getElementById('verdict').textContent`
	changes = `[...document.querySelectorAll('#changes li')].map((change) => [...change.children].map((part) => part.textContent).join(' ')).join('\n')`
	// lanes is the state of each node, as its lane on the page shows it.
	lanes = `[...document.querySelectorAll('.lanes li')].map((lane) => lane.querySelector('.what b').textContent)`
)

// TestPageShowsALostLeader watches a follower's page while the leader is killed under load and
// restarted. Then it kills the page's own node.
func TestPageShowsALostLeader(t *testing.T) {
	c := startForPage(t, cluster.Options{Nodes: 3})
	publishUntilTheEnd(t, c)
	own := c.Nodes()[0]
	page := browsertest.Open(t, own.URL())
	page.Await(verdict, `3 of 3 nodes, n\d leads, the cluster survives 1 failure.`)
	page.Await(lanes, "up to date,up to date,up to date")
	old := c.Nodes()[1]
	require.NoError(t, c.Await(t.Context(), old.Name()+" to lead", func(ctx context.Context) error {
		_, err := own.Client().TransferLeadership(ctx, old.Name())
		return err
	}))
	page.Await(verdict, `3 of 3 nodes, `+old.Name()+` leads, .*`)

	// The page only shows a pause if an event has waited for the election, which takes milliseconds.
	require.NoError(t, old.Pause())
	published := beginPublishing(t, own)
	killed := time.Now()
	require.NoError(t, old.Kill())
	require.NoError(t, <-published)
	next := c.Alive() // for a moment, the page may still name the old leader
	page.Await(verdict, fmt.Sprintf(`2 of 3 nodes, (%s|%s) leads, one more failure stops writes.`, next[0].Name(), next[1].Name()))
	t.Logf("the page names the next leader %v after the kill", time.Since(killed))
	lane := fmt.Sprintf(`document.querySelectorAll('.lanes li')[%d]`, slices.Index(c.Nodes(), old))
	page.Await(lane+`.querySelector('.what b').textContent`, "no response")
	page.Await(lane+`.querySelector('rect:last-of-type').getAttribute('class')`, "lacks")
	page.Await(changes, `(?s).*`+old.Name()+` stopped( responding)?, n\d leads [\d,]+ ms.*`)
	picture(page, "failover")
	page.Await(changes, `(?s).*No response from `+old.Name()+`.*`)

	require.NoError(t, old.Start())
	page.Await(lanes, "up to date,up to date,up to date")
	page.Await(verdict, `3 of 3 nodes, n\d leads, the cluster survives 1 failure.`)
	require.Empty(t, page.Messages(), "the console is silent")
	host, err := url.Parse(own.URL())
	require.NoError(t, err)
	for _, request := range page.Requests() {
		u, err := url.Parse(request)
		require.NoError(t, err)
		require.Equal(t, host.Host, u.Host, request)
	}

	require.NoError(t, own.Kill())
	page.Await(`document.getElementById('from').textContent`, "seen from "+c.Alive()[0].Name()+"|seen from "+c.Alive()[1].Name())
}

// beginPublishing returns once an event waits in the node's queue, or has left it again.
func beginPublishing(t *testing.T, n *cluster.Node) <-chan error {
	t.Helper()
	const size = 100_000 // more than publishUntilTheEnd ever has in the queue
	event, err := oncelog.NewEvent("large", map[string]string{"text": strings.Repeat("x", size)})
	require.NoError(t, err)
	event.Source = "test"
	published := make(chan error, 1)
	go func() {
		_, err := n.Client().Publish(t.Context(), event)
		published <- err
	}()
	testenv.Eventually(t, func() bool {
		return len(published) > 0 || queuedBytes(t, n) >= size
	}, patience, 5*time.Millisecond, "the event is in the queue")
	return published
}

func queuedBytes(t *testing.T, n *cluster.Node) (bytes float64) {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, n.URL()+"/metrics", nil)
	require.NoError(t, err)
	response, err := http.DefaultClient.Do(request)
	require.NoError(t, err)
	defer func() { _ = response.Body.Close() }()
	metrics, err := io.ReadAll(response.Body)
	require.NoError(t, err)
	_, value, _ := strings.Cut(string(metrics), "\noncelog_publish_queue_bytes ")
	_, err = fmt.Sscan(value, &bytes)
	require.NoError(t, err)
	return bytes
}

// publishUntilTheEnd publishes through all nodes until the test ends.
func publishUntilTheEnd(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	publisher, err := c.Client()
	require.NoError(t, err)
	cfg := loadgen.DefaultConfig()
	cfg.Workload.Events, cfg.Batch, cfg.Concurrency, cfg.Rate, cfg.Duration = 0, 5, 8, 500, time.Hour
	load, err := loadgen.New(cfg, publisher)
	require.NoError(t, err)
	done := make(chan struct{})
	go func() {
		defer close(done)
		load.Run(context.WithoutCancel(t.Context()))
	}()
	t.Cleanup(func() {
		load.Finish()
		<-done
		publisher.Close()
	})
}
