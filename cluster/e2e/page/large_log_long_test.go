//go:build long

package page

import (
	"cmp"
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/internal/testkit/browsertest"
)

// These variables scale TestPageShowsALargeLog up, for example to 5000000 and 10m.
const (
	pageEventsVariable = "ONCELOG_PAGE_EVENTS"
	pageOpenVariable   = "ONCELOG_PAGE_OPEN"
)

// TestPageShowsALargeLog measures how long the first events and the chart take. Then it leaves a tab of
// each view open while an event arrives each second, and measures the node's CPU time. No tab may
// read old events again.
func TestPageShowsALargeLog(t *testing.T) {
	const sampleEventsPerDay = 2050
	events, err := strconv.Atoi(cmp.Or(os.Getenv(pageEventsVariable), "10000"))
	require.NoError(t, err)
	open, err := time.ParseDuration(cmp.Or(os.Getenv(pageOpenVariable), "3s"))
	require.NoError(t, err)
	n := startForPage(t, cluster.Options{Nodes: 1}).Nodes()[0]
	t.Log(shellOutput(t, n, fmt.Sprint("oncelog sample --timeout 2m --days ", events/sampleEventsPerDay+1)))
	failEvents(t, n, "invoicing", "usage", "timeout")

	// share publishes for a while, and returns the share of a core that the node has used.
	published := 0
	share := func(length time.Duration) float64 {
		begin, used := time.Now(), cpuTime(t, n)
		for tick := time.Tick(time.Second); time.Since(begin) < length; <-tick {
			published++
			publishPayloads(t, n, "usage", fmt.Sprintf(`{"customer":"acme","user":"acme-01","model":"new-%d","tokens":1}`, published))
		}
		return 100 * (cpuTime(t, n) - used).Seconds() / time.Since(begin).Seconds()
	}

	t.Run("tabs", func(t *testing.T) {
		page := browsertest.Open(t, n.URL())
		page.Await(verdict, "1 node.*")
		page.Value(`(window.longest = 0, new PerformanceObserver((tasks) => longest = Math.max(longest, ...tasks.getEntries().map((task) => task.duration)))
			.observe({ type: 'longtask' }))`)
		for _, question := range []string{"range=all&zone=UTC", "topic=usage&sum=tokens&by=customer&live=on"} {
			begin, used := time.Now(), cpuTime(t, n)
			page.Value(`(longest = 0, location.hash = '#events?` + question + `', await new Promise((resolve) => addEventListener('hashchange', resolve)))`)
			page.Await(`document.getElementById('list-part').ariaBusy`, "false")
			listed := time.Since(begin)
			awaitAnswer(page, "")
			require.NotEqual(t, "0", page.Value(`document.querySelectorAll('#chart g rect').length`))
			t.Logf("%s: %s; the list after %v, the chart after %v; the node's CPU time %v; the page's longest task %s ms", question, page.Value(eventCount),
				listed.Round(time.Millisecond), time.Since(begin).Round(time.Millisecond), cpuTime(t, n)-used, page.Value(`longest`))
		}

		cluster, consumers := page.NewTab(t, n.URL()), page.NewTab(t, n.URL()+"/#consumers")
		cluster.Await(browsertest.Text("#tail-rows .id"), `[\d,]+`)
		consumers.Await(browsertest.Text("#consumer h2"), "invoicing")
		asked, tailed := len(page.Requests()), len(cluster.Requests())
		t.Logf("with three tabs for %v, the node used %.2f%% of a core", open, share(open))
		newest := fmt.Sprintf(`(?s).*new-%d\b.*`, published)
		page.Await(eventRows, newest)
		cluster.Await(browsertest.Text("#tail-rows"), newest)
		requireNoRescan(t, page.Requests()[asked:])
		requireNoRescan(t, cluster.Requests()[tailed:])
		t.Log("the view Consumers says:", consumers.Value(browsertest.Text("#consumer p")))
		picture(consumers, "stuck")
	})
	t.Logf("without a tab, the node used %.2f%% of a core", share(open/10))
}

// cpuTime returns the CPU time that a node's process has used. It's 0 on systems without /proc.
func cpuTime(t *testing.T, n *cluster.Node) (used time.Duration) {
	t.Helper()
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", n.PID()))
	if err != nil {
		return 0
	}
	// The fields 14 and 15 are the user and the system time, in hundredths of a second.
	for _, field := range strings.Fields(string(stat))[13:15] {
		ticks, err := strconv.Atoi(field)
		require.NoError(t, err)
		used += time.Duration(ticks) * 10 * time.Millisecond
	}
	return used
}
