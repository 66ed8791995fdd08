//go:build long

package page

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/internal/testkit/browsertest"
)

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

// picture takes screenshots of the page in both themes, on a phone and on a desktop.
func picture(page *browsertest.Page, name string) {
	for _, width := range []int64{390, 1440} {
		for _, colors := range []string{"dark", "light"} {
			page.View(width, colors)
			page.Screenshot(fmt.Sprintf("%s-%d-%s", name, width, colors))
		}
	}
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
