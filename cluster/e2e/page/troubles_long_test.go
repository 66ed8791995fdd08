//go:build long

package page

import (
	"context"
	"fmt"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/internal/testkit/browsertest"
)

// scrollsSideways lists the parts of the page that have a horizontal scroll bar.
const scrollsSideways = `[...document.querySelectorAll('body *')]
	.filter((e) => e.scrollWidth > e.clientWidth && getComputedStyle(e).overflowX === 'auto').map((e) => e.closest('[id]').id).join()`

func TestPageAddsUpTheTroublesOfAllNodes(t *testing.T) {
	nodes := startForPage(t, cluster.Options{}).Nodes()
	for i, n := range nodes {
		e := oncelog.Event{Topic: "usage", EventID: "r1", Source: "gateway", Timestamp: time.Now(), Payload: fmt.Appendf(nil, `{"n":%d}`, i)}
		_, err := n.Client().Publish(t.Context(), e)
		if i == 0 {
			require.NoError(t, err)
		} else {
			require.ErrorIs(t, err, oncelog.ErrConflict)
		}
	}
	page := browsertest.Open(t, nodes[0].URL())
	page.Await(browsertest.Text("#node-warnings"), `2 conflicts in usage: .* that of event 1\.`)
	picture(page, "conflicts")
	require.Equal(t, "0", page.Value(`document.querySelector('#troubles').offsetHeight`))

	markup := `<img src=x onerror=alert(1)>` + strings.Repeat("W", 200)
	createPageMeter(t, nodes[0], oncelog.Meter{Name: "wallet", Topics: oncelog.TopicPatterns{"usage"}, Sum: "usd"})
	for _, n := range nodes {
		e := oncelog.Event{Topic: "usage", EventID: "r2", Source: "gateway", Timestamp: time.Now(), Payload: []byte(`{"cost":7}`)}
		_, err := n.Client().Publish(t.Context(), e)
		require.NoError(t, err)
		e.Topic, e.Limits = markup, oncelog.Limits{"gone": "1"}
		_, err = n.Client().Publish(t.Context(), e)
		require.ErrorIs(t, err, oncelog.ErrInvalid)
	}
	const cells = `[...document.querySelectorAll('#%s td')].map((td) => td.textContent).join('|')`
	page.Await(fmt.Sprintf(cells, "rejections"), `anybody\|limits\|`+regexp.QuoteMeta(markup)+`\|3\|[\d:]+\|[\d.]+`)
	page.Await(fmt.Sprintf(cells, "skipped-usage"), `wallet\|no amount, so it was free\|2\|[\d:]+`)
	require.Equal(t, "0", page.Value(`document.querySelectorAll('img').length`))

	// Without a majority, a query waits.
	for _, n := range nodes[1:] {
		require.NoError(t, n.Stop(t.Context()))
	}
	ctx, cancel := context.WithCancel(t.Context())
	var asking sync.WaitGroup
	defer asking.Wait()
	defer cancel()
	asking.Go(func() {
		for ctx.Err() == nil {
			_, _ = nodes[0].Client().Aggregate(ctx, oncelog.Aggregation{}, oncelog.Linearizable)
		}
	})
	page.Await(fmt.Sprintf(cells, "slow-queries"), `anybody\|/aggregate\|[\d.]+ s, running\|[\d:]+\|n1\|.*`)
	picture(page, "troubles")
	for _, width := range []int64{1440, 390} {
		page.View(width, "light")
		assert.Empty(t, page.Value(`[...document.querySelectorAll('#troubles td')].filter((e) => e.scrollWidth > e.clientWidth).map((e) => e.textContent).join()`), "cut at %d px", width)
		assert.Empty(t, page.Value(scrollsSideways), "scrolls at %d px", width)
	}
	page.Await(`document.documentElement.scrollWidth - document.documentElement.clientWidth`, "0")

	page.Await(verdict, `.*no leader.*`)
	page.Await(`document.querySelector('.curves .outage')?.getBBox().width > 0`, "true")
	page.Await(browsertest.Text(".curves .what small"), "no leader")
	picture(page, "outage")

	const silence = `document.querySelector('.lanes li:last-child .what small').textContent`
	page.Await(silence, `since [\d:]+`)
	page.Value(`Date.now = () => new Date().getTime() + 12 * 86400e3`)
	page.Await(silence, `since \d{4}-\d\d-\d\d`)
}
