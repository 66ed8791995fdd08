//go:build long

package page

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp/kb"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/internal/testkit/browsertest"
)

// TestPageShowsEvents starts with an empty log, fills it as the page suggests, and asks it questions.
func TestPageShowsEvents(t *testing.T) {
	c := startForPage(t, cluster.Options{Nodes: 2})
	first, second := c.Nodes()[0], c.Nodes()[1]
	home := browsertest.Open(t, first.URL())
	home.Click("Events")
	home.Await(notice, "(?s)No events yet.*")
	picture(home, "empty")
	require.Regexp(t, `^stored \d\d,\d{3}, duplicates \d,\d{3}, conflicts 0\n$`, shellOutput(t, first, home.Value(browsertest.Text("#trouble pre"))))
	home.Click("Show the events")
	home.Await(listedEvents, "50")
	require.Empty(t, home.Messages())

	t.Run("tokens per customer and day", func(t *testing.T) { askForTokens(t, home.NewTab(t, first.URL()), first) })
	t.Run("windows of dashboards", func(t *testing.T) {
		askForHours(t, home.NewTab(t, first.URL()+"/#events?topic=usage&since=7d&window=1d"))
	})
	t.Run("periods", func(t *testing.T) {
		for option, since := range map[string]string{
			"Today": "today", "This w": "this-week", "This m": "this-month",
			"Last w": "last-week&until=this-week", "Last m": "last-month&until=this-month",
		} {
			// A subtest closes its tab. Open tabs would use up the browser's six connections.
			t.Run(option, func(t *testing.T) {
				page := home.NewTab(t, first.URL()+"/#events?topic=usage")
				awaitAnswer(page, "topic=usage")
				page.Choose("Time range", option)
				awaitAnswer(page, "since="+since)
				page.Await(browsertest.Text("#filters-mistake"), "")
			})
		}
	})
	t.Run("errors of a service", func(t *testing.T) { askForErrors(t, home.NewTab(t, first.URL()), second) })
	t.Run("balances", func(t *testing.T) { showBalances(t, home.NewTab(t, first.URL()+"/#meters"), first) })
	t.Run("meters", func(t *testing.T) { makeMeters(t, home.NewTab(t, first.URL()+"/#meters"), first) })
	t.Run("mistakes", func(t *testing.T) { makeMistakes(t, home.NewTab(t, first.URL()+"/#events?topic=usage")) })
	t.Run("keyboard", func(t *testing.T) { useOnlyTheKeyboard(t, home.NewTab(t, first.URL())) })
	t.Run("live", func(t *testing.T) { watchLive(t, home, first) })
	t.Run("slow question", func(t *testing.T) { askSlowly(t, home, first) })
	t.Run("after the README", func(t *testing.T) { showTheReadmesEvents(t, home, first) })
}

func askForTokens(t *testing.T, page *browsertest.Page, n *cluster.Node) {
	page.Await(verdict, "2 of 2 nodes.*")
	picture(page, "cluster")
	page.Click("usage")
	awaitAnswer(page, "topic=usage")
	page.Choose("Function", "Sum")
	page.Fill("Group by", "customer")
	awaitAnswer(page, "by=customer")
	require.LessOrEqual(t, page.Actions(), 6)
	require.Regexp(t, "2 of 2 nodes.*", page.Value(browsertest.Text("#verdict")), "each view has the health")
	picture(page, "events")

	want := shellOutput(t, n, "oncelog aggregate -t usage --sum tokens --by customer --window day --zone "+browsertest.Zone+" --output csv")
	sums := sumsOf(t, want)
	require.Greater(t, len(sums), 30*5)
	require.ElementsMatch(t, sums, sumsIn(page, "totals"))
	require.Equal(t, fmt.Sprint(len(sums)), page.Value(`document.querySelectorAll('#chart g rect').length`), "each sum has a bar")
	t.Logf("%d actions; %d sums equal those of oncelog aggregate", page.Actions(), len(sums))
	require.Equal(t, "\ufeff"+want, page.Download("Download CSV", "totals.csv"))
	require.Equal(t, want, shellOutput(t, n, page.Copy("#copy-totals")+" --output csv"))

	all := strings.Fields(shellOutput(t, n, "oncelog aggregate -t usage --sum tokens"))
	require.Equal(t, all[3]+" sum of tokens in "+all[2]+" events", page.Value(browsertest.Text("#summary")))
	require.Equal(t, slices.Max(sums)[:len(time.DateOnly)], page.Value(`totals.rows[0].cells[2].title`), "the newest day is first")

	month := page.Value(totalRows)
	day := page.Value(`totals.rows[1].firstChild.textContent + '|' +
		[...totals.rows[1].querySelectorAll('td:nth-child(n+3)')].filter((cell) => cell.textContent !== '–').at(-11).textContent`)
	page.ClickOn("#chart g rect:nth-child(11)")
	awaitAnswer(page, "until=")
	require.Contains(t, page.Value(totalRows), day+"|", "the bar's value is now the total")
	require.Equal(t, "15 minutes (automatic)", page.Value(`document.getElementById('auto-window').text`))
	page.Back()
	page.Await(totalRows, regexp.QuoteMeta(month))

	awaitAnswer(page, "")
	page.Value(`scrollTo(0, document.body.scrollHeight)`)
	page.Await(listedEvents, "100")
	require.Equal(t, shellOutput(t, n, page.Copy("#copy-events")+` --order -id --limit 100 --output json | cut -d, -f1 | cut -d: -f2`),
		page.Value(`[...document.querySelectorAll('#list-rows a')].slice(0, 100).map((a) => a.textContent.replace(',', '') + '\n').join('')`))
	require.Empty(t, page.Messages())
}

func askForHours(t *testing.T, page *browsertest.Page) {
	awaitAnswer(page, "window=1d")
	require.Equal(t, "day", page.Value(`document.querySelector('[name=window]').value`))
	page.Choose("Window", "6 h")
	awaitAnswer(page, "window=6h")
	page.TabTo(chartName)
	page.Press(kb.End + kb.ArrowLeft)
	page.Await(browsertest.Text(".tip"), `(?s)[-\d]{10} (00|06|12|18):00:00 .*All events\s+\d+`)
	bar := page.Value(browsertest.Text(".tip span:last-child"))
	page.Press(kb.Enter)
	page.Await(eventCount, bar+" events?")
	require.Empty(t, page.Messages())
}

func askForErrors(t *testing.T, page *browsertest.Page, other *cluster.Node) {
	// This error stays within the last hour for the whole test.
	publishPayloads(t, other, "logs", `{"service":"billing","level":"error","message":"card declined","customer":"acme","status":402,"ms":12}`)
	page.Click("Events")
	awaitAnswer(page, "#events")
	page.Fill("Topic", "log*")
	page.Choose("Time range", "Last h")
	awaitAnswer(page, "since=1h")
	levels := func(rows string) string {
		return page.Value(`[...new Set([...document.querySelectorAll('` + rows + ` [data-field=level]')].map((e) => e.textContent))]`)
	}
	require.Equal(t, "error", levels("tr.error"))
	require.Regexp(t, `^(info|warn|,)+$`, levels("tr:not(.error)"))
	picture(page, "errors")
	for _, condition := range []string{"level=error", "service=billing"} {
		page.Fill("Condition", condition)
		awaitAnswer(page, condition)
	}
	require.Contains(t, page.Value(`location.hash`), "since=1h")
	require.Regexp(t, `^([\d,]+\|[-\d :]+\|logs\|billing\|error\|.*\n?){2,4}$`, page.Value(eventRows))
	page.ClickOn("#list-rows td:nth-child(5)")
	page.Click(`"card declined"`)
	picture(page, "event")
	page.Click(`Filter by message="card declined"`)
	awaitAnswer(page, "declined")
	require.Equal(t, "1 event", page.Value(eventCount))
	var downloaded []struct{ Payload struct{ Message string } }
	require.NoError(t, json.Unmarshal([]byte(page.Download("Download JSON", "events.json")), &downloaded))
	require.Len(t, downloaded, 1)
	require.Equal(t, "card declined", downloaded[0].Payload.Message)

	page.ClickOn("#list-rows a")
	page.Await(browsertest.Text("#event .payload"), "(?s).*card declined.*")
	colleague := page.NewTab(t, other.URL()+"/"+page.Value(`location.hash`))
	colleague.Await(browsertest.Text("#from"), "seen from "+other.Name())
	const inputs = `[...document.querySelectorAll('#events-view [name]')].map((input) => input.value)`
	for _, part := range []string{eventCount, eventRows, totalRows, inputs, browsertest.Text("#conditions"), browsertest.Text("#event")} {
		require.NotEmpty(t, page.Value(part))
		colleague.Await(part, regexp.QuoteMeta(page.Value(part)))
	}
	page.Back()
	page.Await(browsertest.Text("#event"), "")
	require.Empty(t, append(page.Messages(), colleague.Messages()...))
}

func makeMistakes(t *testing.T, page *browsertest.Page) {
	const invalid = `[...document.querySelectorAll('[aria-invalid="true"]')].map((input) =>
		input.name + ' ' + input.value + ': ' + input.form.querySelector('.mistake').textContent)`
	awaitAnswer(page, "usage")
	address, events := page.Value(`location.href`), page.Value(eventRows)
	page.Fill("Condition", "tokens=>5")
	page.Await(invalid, `where tokens=>5: .*=> isn't an operator; write >=.*`)
	picture(page, "mistake")
	require.Equal(t, address, page.Value(`location.href`))
	require.Equal(t, events, page.Value(eventRows))
	page.Fill("Condition", "model=large region=eu-west")
	page.Await(invalid, "where model=large region=eu-west: .*give each condition separately.*")
	page.Fill("Condition", "model=Large")
	page.Await(notice, "(?s)No events match.*")
	page.Await(browsertest.Text("#warnings"), "model=Large: texts must match exactly.*")
	picture(page, "warning")
	page.Click("Remove model=Large")
	page.Await(eventRows, regexp.QuoteMeta(events))
	page.Await(browsertest.Text("#warnings"), "")

	page.Choose("Window", "min")
	page.Await(invalid, `window minute: window minute would make 43,\d+ bars.*`)
	page.Back()
	page.Await(invalid, "")
	page.Fill("Group by", "timestamp")
	page.Await(invalid, `by timestamp: .*since.*`)
	page.Fill("Group by", "user")
	awaitAnswer(page, "by=user")
	require.Regexp(t, `\nAll other groups\|[\d,]+\|`, page.Value(totalRows))
	require.Equal(t, page.Value(eventCount), page.Value(`[...totals.tBodies[0].rows].reduce((sum, row) =>
		sum + Number(row.cells[1].textContent.replace(',', '')), 0).toLocaleString('en') + ' events'`), "the groups add up")
	page.Choose("Time range", "Custom")
	page.Fill("Since", "2020-01-15")
	awaitAnswer(page, "since=2020-01-15")
	// The calendar is the browser's own, and outside of the page.
	page.Value(`HTMLInputElement.prototype.showPicker = function () {
		this.stepUp();
		this.dispatchEvent(new Event('change', { bubbles: true }));
	}`)
	page.Click("Pick a date for Since")
	awaitAnswer(page, "since=2020-01-16+00:00")
	picture(page, "range")
	page.Fill("Since", "yesterday-ish")
	page.Await(invalid, `since yesterday-ish: since "yesterday-ish" .*`)
}

func useOnlyTheKeyboard(t *testing.T, page *browsertest.Page) {
	press := func(name, keys string) {
		page.TabTo(name)
		page.Press(keys)
	}
	press("Events", kb.Enter)
	awaitAnswer(page, "#events")
	press("Topic", "usage"+kb.Enter)
	awaitAnswer(page, "topic=usage")
	press("Search", "GLOBEX"+kb.Enter)
	awaitAnswer(page, "search=GLOBEX")
	press("Live", " ")
	awaitAnswer(page, "live=on")
	press(chartName, kb.End+kb.ArrowLeft)
	page.Await(browsertest.Text(".tip"), `(?s)[-\d]{10}\s+All events\s+\d+`)
	bar := page.Value(browsertest.Text(".tip span:last-child"))
	page.Press(kb.Enter)
	page.Await(eventCount, bar+" events")

	awaitAnswer(page, "until=")
	second := page.Value(browsertest.Text("#list-rows tr:nth-child(2) a"))
	press(page.Value(browsertest.Text("#list-rows a")), kb.ArrowDown+kb.Enter)
	page.Await(browsertest.Text("#event-title"), "Event "+second)
	page.Press(kb.Escape)
	page.Await(`!location.hash.includes('event=') && document.activeElement.textContent`, second)
	page.Press(kb.Enter)
	press(`"globex"`, kb.Enter)
	press("Group by customer", kb.Enter)
	page.Await(totalRows, `globex\|`+bar+`\|.*`)
	require.Zero(t, page.Actions(), "nothing was clicked")
	require.Empty(t, page.Messages())
}

// watchLive uses numbers that a float would round.
func watchLive(t *testing.T, home *browsertest.Page, n *cluster.Node) {
	const totals = `[...totals.tBodies[0].rows].map((row) => row.cells[0].textContent + ' ' + row.cells[1].textContent).join('; ')`
	publishPayloads(t, n, "ledger", `{"account":"a","amount":9007199254740993}`, `{"account":"b","amount":0.1}`, `{"account":"b","amount":"n/a"}`)
	page := home.NewTab(t, n.URL()+"/#events?topic=ledger&sum=amount&by=account")
	page.Await(totals, `a 9,007,199,254,740,993; b 0\.1`)
	page.Await(browsertest.Text("#totals-notes"), `Left out: 1 event without a number in amount, such as event [\d,]+\.`)
	page.Click("Live")
	asked := len(page.Requests())
	publishPayloads(t, n, "ledger", `{"account":"a","amount":0.000000000000000001}`, `{"account":"b","amount":0.2}`, `{"account":"c","amount":-5}`)
	page.Await(totals, `a 9,007,199,254,740,993\.000000000000000001; b 0\.3; c -5`)
	page.Await(`[...list.tBodies[0].rows].map((row) => row.lastChild.textContent)`, `-5,0\.2,0\.000000000000000001,n/a,0\.1,9007199254740993`)
	requireNoRescan(t, page.Requests()[asked:])

	// A mean can't be continued, so the chart waits for a click.
	page.Choose("Function", "Av")
	page.Await(totals, `b 0\.15; .*`)
	awaitAnswer(page, "avg=amount")
	asked = len(page.Requests())
	publishPayloads(t, n, "ledger", `{"account":"b","amount":0.3}`)
	page.Await(notice, `(?s)1 new event, not in the chart yet.*`)
	page.Await(listedEvents, "7")
	requireNoRescan(t, page.Requests()[asked:])
	page.Click("Update the chart")
	page.Await(totals, `b 0\.2; .*`)
	// The node has rejected the first sum of the odd amount, and the page has asked again.
	require.Len(t, page.Messages(), 1)
	require.Regexp(t, `status of 400 .*sum=amount`, page.Messages()[0])
}

// askSlowly opens the page under a prefix, through a proxy that never answers one of the questions.
func askSlowly(t *testing.T, home *browsertest.Page, n *cluster.Node) {
	target, err := url.Parse(n.URL())
	require.NoError(t, err)
	forward := httputil.NewSingleHostReverseProxy(target)
	forward.ErrorHandler = func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) }
	started, canceled := make(chan struct{}, 1), make(chan struct{}, 1)
	proxy := httptest.NewServer(http.StripPrefix("/log", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if q := r.URL.Query(); r.URL.Path != "/aggregate" || q.Get("search") != "acme" || q.Has("after") {
			forward.ServeHTTP(w, r)
			return
		}
		started <- struct{}{}
		<-r.Context().Done()
		canceled <- struct{}{}
	})))
	t.Cleanup(proxy.Close)
	await := func(signal chan struct{}) {
		require.Eventually(t, func() bool { return len(signal) > 0 }, patience, 10*time.Millisecond)
	}

	page := home.NewTab(t, proxy.URL+"/log/#events?topic=usage&search=acme")
	await(started)
	page.Await(listedEvents, "50") // The list doesn't wait for the chart.
	require.Equal(t, "Counting …", page.Value(browsertest.Text("#summary")))
	require.Equal(t, "working", page.Value(`getComputedStyle(document.getElementById('totals-part'), '::before').animationName`))
	page.Fill("Search", "globex")
	await(canceled)
	page.Await(eventCount, `[\d,]+ events`)
	require.Empty(t, page.Value(notice))
	require.Contains(t, page.Copy("#copy-totals"), "--targets "+proxy.URL+"/log")
}
