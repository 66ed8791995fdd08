//go:build long

package cluster

import (
	"context"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster/internal/nodetest"
	"github.com/oncelog/oncelog/httpapi/ui/browsertest"
	"github.com/oncelog/oncelog/loadgen"
	"github.com/oncelog/oncelog/node"
	"github.com/oncelog/oncelog/node/testenv"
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
	browsertest.Chromium(t)
	// A browser uses a lot of CPU time. The slow profile keeps it from causing an election.
	c, err := StartProcesses(t.Context(), nodetest.Program(t), Options{Timeout: patience, Dir: t.TempDir(), RaftProfile: node.RaftSlow})
	require.NoError(t, err)
	closeLater(t, c)
	publishUntilTheEnd(t, c)
	own := c.nodes[0]
	page := browsertest.Open(t, own.URL())
	page.Await(verdict, `3 of 3 nodes, n\d leads, the cluster survives 1 failure.`)
	page.Await(lanes, "up to date,up to date,up to date")
	old := c.leadElsewhere(t, own)

	// The page only shows a pause if an event has waited for the election, which takes milliseconds.
	require.NoError(t, old.Pause())
	published := own.beginPublishing(t)
	killed := time.Now()
	require.NoError(t, old.Kill())
	require.NoError(t, <-published)
	next := c.others(old) // for a moment, the page may still name the old leader
	page.Await(verdict, fmt.Sprintf(`2 of 3 nodes, (%s|%s) leads, one more failure stops writes.`, next[0].Name(), next[1].Name()))
	t.Logf("the page names the next leader %v after the kill", time.Since(killed))
	lane := fmt.Sprintf(`document.querySelectorAll('.lanes li')[%d]`, slices.Index(c.nodes, old))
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
	page.Await(`document.getElementById('from').textContent`, "seen from "+c.others(own)[0].Name()+"|seen from "+c.others(own)[1].Name())
}

// beginPublishing returns once an event waits in the node's queue, or has left it again.
func (n *Node) beginPublishing(t *testing.T) <-chan error {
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
		return len(published) > 0 || n.metric(t, "oncelog_publish_queue_bytes") >= size
	}, patience, 5*time.Millisecond, "the event is in the queue")
	return published
}

// picture takes screenshots of the page in both themes, on a phone and on a desktop.
func picture(page *browsertest.Page, name string) {
	for _, width := range []int64{390, 1440} {
		for _, colors := range []string{"dark", "light"} {
			page.View(width, colors)
			page.Screenshot(fmt.Sprintf("%s-%d-%s", name, width, colors))
		}
	}
}

// publishUntilTheEnd publishes through all nodes until the test ends.
func publishUntilTheEnd(t *testing.T, c *Cluster) {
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

// What the view Events shows.
var (
	eventCount = browsertest.Text("#event-count")
	totalRows  = browsertest.Rows("#totals tbody tr")
	eventRows  = browsertest.Rows("#list-rows tr")
	notice     = browsertest.Text("#trouble")
)

const (
	listedEvents = `document.getElementById('list-rows').rows.length`
	chartName    = "Chart. The arrow keys move between its bars, and Enter narrows the time range to a bar."
)

// startForPage starts a cluster for a test with a browser.
func startForPage(t *testing.T, o Options) *Cluster {
	t.Helper()
	browsertest.Chromium(t)
	o.Timeout, o.Dir = patience, t.TempDir()
	if o.Nodes > 1 {
		o.RaftProfile = node.RaftSlow // A browser uses enough CPU time to cause an election.
	}
	c, err := StartProcesses(t.Context(), nodetest.Program(t), o)
	require.NoError(t, err)
	closeLater(t, c)
	return c
}

// shellOutput runs a command line of oncelog against a node, and returns its standard output.
func shellOutput(t *testing.T, n *Node, line string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "sh", "-c", line)
	cmd.Env = append(os.Environ(), "PATH="+filepath.Dir(nodetest.Program(t))+":"+os.Getenv("PATH"), "ONCELOG_TARGETS="+n.URL())
	var messages strings.Builder
	cmd.Stderr = &messages
	out, err := cmd.Output()
	require.NoError(t, err, "%s: %s", line, &messages)
	return string(out)
}

// publishPayloads publishes one event for each payload.
func publishPayloads(t *testing.T, n *Node, topic string, payloads ...string) {
	t.Helper()
	var events []oncelog.Event
	for _, payload := range payloads {
		id := fmt.Sprint(time.Now().UnixNano(), "-", len(events))
		events = append(events, oncelog.Event{Topic: topic, EventID: id, Source: "test", Timestamp: time.Now(), Payload: []byte(payload)})
	}
	_, err := n.Client().PublishBatch(t.Context(), events)
	require.NoError(t, err)
}

// awaitAnswer waits until the view Events has answered a question whose URL contains part.
func awaitAnswer(page *browsertest.Page, part string) {
	// The view learns of a new URL in a later task, which the timeout lets go first.
	page.Await(fmt.Sprintf(`decodeURIComponent(location.hash).includes(%q) && await new Promise((resolve) => setTimeout(resolve, 20, true)) &&
		document.getElementById('totals-part').ariaBusy === 'false' && !document.querySelector('[aria-busy="true"]')`, part), "true")
}

// requireNoRescan requires that there are requests for events or totals, and that each starts at a
// position.
func requireNoRescan(t *testing.T, requests []string) {
	t.Helper()
	reads := 0
	for _, request := range requests {
		if strings.Contains(request, "/events?") || strings.Contains(request, "/aggregate?") {
			require.Regexp(t, `[?&]after=[1-9]`, request)
			reads++
		}
	}
	require.NotZero(t, reads)
}
