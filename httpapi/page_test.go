//go:build long

package httpapi_test

import (
	"net/url"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/httpapi"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/internal/testkit/browsertest"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// These tests share a browser, because starting one takes more CPU time than most of them.
func TestPagesInABrowser(t *testing.T) {
	testenv.Slow(t)
	browser := browsertest.Open(t, "about:blank")
	run := func(name string, test func(*testing.T, *browsertest.Page)) {
		t.Run(name, func(t *testing.T) { test(t, browser) })
	}
	run("names of the node", testPageWorksUnderTheNamesOfItsNode)
	run("labels on a phone", testPageShowsLabelsOnAPhone)
	run("reelection", testPageShowsAReelection)
	run("large payloads", testPageShowsLargePayloads)
	run("consumers", testPageShowsConsumers)
	run("values", testPageWorksOutValues)
	run("other sites", testWebPagesCannotUseTheAPI)
	run("token", testPageAsksForAToken) // last, because it leaves a cookie
}

func testPageWorksUnderTheNamesOfItsNode(t *testing.T, browser *browsertest.Page) {
	log := new(fakeLog).fill(2, `{"html":"<img src=x onerror=alert(1)>"}`)
	sendFrames(t, log)
	node := serve(t, log, func(c *httpapi.Config) { c.Addr = "n1.example:8080" })
	address, err := url.Parse(node)
	require.NoError(t, err)
	at := func(host string) string { return "http://" + host + ":" + address.Port() }
	for _, home := range []string{at("localhost"), at("127.0.0.1"), at("n1.example"), newPrefixProxy(t, node)} {
		t.Run(home, func(t *testing.T) {
			page := browser.NewTab(t, home)
			page.Await(`document.getElementById('verdict').textContent`, "1 node, n2 leads.")
			page.Await(`document.querySelector('#tail-rows .payload').textContent`, `{"html":"<img src=x onerror=alert\(1\)>"}`)
			require.Empty(t, page.Messages())
		})
	}
	page := browser.NewTab(t, at("rebind.example"))
	page.Await(`document.body.textContent`, `.*"code":"misdirected".*`)
	require.NotContains(t, strings.Join(page.Requests(), " "), "/ui/")
}

func testPageShowsAReelection(t *testing.T, browser *browsertest.Page) {
	log := new(fakeLog)
	sendFrames(t, log)
	page := browser.NewTab(t, serve(t, log))
	page.Await(browsertest.Text("#verdict"), "1 node, n2 leads.")
	page.Value(`(await import('./ui/cluster.js')).remember({
		samples: [], changes: [{ at: Date.now(), what: 'leads', why: 'next', from: 'n2', to: 'n2' }],
	}), (await import('./ui/cluster.js')).show()`)
	require.Contains(t, page.Value(browsertest.Text("#changes")), "n2 was elected again")
}

// testPageShowsLabelsOnAPhone shows a change of leader with its label at each second of the page's
// figure.
func testPageShowsLabelsOnAPhone(t *testing.T, browser *browsertest.Page) {
	log := new(fakeLog)
	sendFrames(t, log)
	page := browser.NewTab(t, serve(t, log))
	page.View(390, "light")
	page.Value(`window.figure = (await import('./ui/cluster.js')).figure`)
	page.Await(`figure.width < 390 && figure.samples.length > 0`, "true")
	cut := page.Value(`[...Array(figure.view.bars).keys()].filter((ago) => {
		figure.origin = null; // draws without a transition
		figure.show(figure.samples, figure.nodes, [{ at: (figure.samples.at(-1).second - ago) * 1000, to: 'n3', name: 'n1', gap_ms: 1234 }]);
		const row = figure.flags.getBoundingClientRect(), label = figure.flagged.querySelector('text').getBoundingClientRect();
		return label.left < row.left || label.right > row.right;
	})`)
	require.Empty(t, cut, "seconds ago")
}

// testPageShowsLargePayloads opens events with a mouse click. Only an open event may load its whole
// payload of 1 MiB.
func testPageShowsLargePayloads(t *testing.T, browser *browsertest.Page) {
	log := new(fakeLog).fill(2, `{"n":12345678901234567890,"none":{},"2":1.50,"1":"\u00e9,\"b","list":[1,[]]}`)
	log.records[1].Payload = []byte(`{"list":[` + strings.Repeat(`"é",`, 200_000) + `0]}`)
	sendFrames(t, log)
	page := browser.NewTab(t, serve(t, log))
	const lines = `[...document.querySelectorAll('#event .payload > div')]`
	page.ClickOn("#tail-rows li:nth-child(2) a")
	page.Await(lines+`.map((line) => line.textContent).join(' ')`,
		regexp.QuoteMeta(`{ n: 12345678901234567890 none: {} 2: 1.50 1: "é,\"b" list: [ 1 [] ] }`))
	page.Click("Close")
	page.ClickOn("#tail-rows li:nth-child(1) a")
	page.Await(lines+`.length`, "500")
	page.Click("Show more of the payload")
	page.Await(lines+`.length`, "1000")
	page.Screenshot("payload")
	for _, url := range page.Requests() {
		if strings.Contains(url, "/events?") {
			require.Contains(t, url, "preview=")
		}
	}
	// On a busy machine, someone can close an event and open the next before the browser draws again.
	page.Value(`(document.getElementById('event-close').click(), document.querySelector('#tail-rows li:nth-child(2) a').click())`)
	page.Await(lines+`.length`, "10")
	page.Value(`await new Promise((drawn) => requestAnimationFrame(() => requestAnimationFrame(drawn)))`)
	require.Equal(t, "Event 1", page.Value(browsertest.Text("#event-title")))
	page.Click("Close")
	page.Fill("Find an event_id", "A1")
	page.Await(browsertest.Text("#tail-rows"), "No stored event has the event_id “A1”.")
	require.Empty(t, page.Messages())
}

// testPageShowsConsumers checks what the view Cluster shows about consumers and topics, and that it
// doesn't mention consumers if there are none.
func testPageShowsConsumers(t *testing.T, browser *browsertest.Page) {
	log := new(fakeLog)
	sendFrames(t, log)
	page := browser.NewTab(t, serve(t, log))
	page.Await(browsertest.Rows("#consumers tr"), `mailer\|1,000,000\+\|blocked\|\|10,000\nbilling\|1,234\|9\d s\|3\|2\nreports\|0\|\|\|`)
	require.Equal(t, "and 9 more", page.Value(browsertest.Text("#consumers-count a")))
	require.Equal(t, "order|2\nbrief|0 kept of 3", page.Value(browsertest.Rows("#topics a")), "retention has kept nothing of a topic")
	require.Equal(t, "Open mailer", page.Value(browsertest.Text("#advice a")), "the health leads to a blocked consumer")
	page.Screenshot("consumers")
	frame, err := wire.Encode(new(testFrame()))
	require.NoError(t, err)
	require.Equal(t, "true", page.Value(`((await import('./ui/cluster.js')).showFrame({ ...`+string(frame)+`, consumers: undefined }),
		document.getElementById('consumers-part').hidden)`))
	require.Empty(t, page.Messages())
}
