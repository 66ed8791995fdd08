//go:build long

package page

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/internal/testkit/browsertest"
)

// showTheReadmesEvents opens the view Events after the README's steps: one old order, a load, a payment and a call.
func showTheReadmesEvents(t *testing.T, home *browsertest.Page, n *cluster.Node) {
	shellOutput(t, n, `oncelog publish --topic readme.order --timestamp 2026-01-01T10:00:00Z '{"total": 5}'`)
	var load []string
	for i := range 60 {
		load = append(load, fmt.Sprintf(`{"n":%d,"user":"u9576","value":425.21,"note":%q}`, 9800+i, strings.Repeat("email account ", 9)))
	}
	publishPayloads(t, n, "readme.load", load...)
	publishPayloads(t, n, "readme.payment", `{"customer":"acme","usd":50,"expires":"never"}`)
	publishPayloads(t, n, "readme.call", `{"customer":"acme","usd":20}`)

	page := home.NewTab(t, n.URL()+"/#events?topic=readme.*")
	page.Await(listedEvents, "50")
	awaitAnswer(page, "readme")
	assert.Equal(t, "position|timestamp|topic|n|user|value|note", page.Value(browsertest.Rows("#list-head")))
	const splitNumbers = `[...document.querySelectorAll('#list .exact')].filter((cell) => {
		const text = document.createRange();
		text.selectNodeContents(cell);
		return text.getClientRects().length > 1;
	}).length`
	const labels = `[...document.querySelectorAll('#chart text[text-anchor="middle"]')].map((text) => text.textContent).join('|')`
	for _, width := range []int64{1024, 1280} {
		page.View(width, "light")
		assert.Equal(t, "0", page.Value(splitNumbers), width)
		assert.Regexp(t, `^[^|]*202[56](\|[^|]+){4,}$`, page.Value(labels), "the axis has a year, and several labels")
	}
	page.Screenshot("readme-1280")
	page.View(770, "light")
	assert.Equal(t, "true", page.Value(`document.documentElement.scrollWidth <= innerWidth`))
}
