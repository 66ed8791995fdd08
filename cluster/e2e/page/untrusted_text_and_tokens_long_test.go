//go:build long

package page

import (
	"encoding/json"
	"fmt"
	"net/url"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp/kb"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/httpapi/access"
	"github.com/oncelog/oncelog/internal/testkit/browsertest"
	"github.com/oncelog/oncelog/node/security"
)

// TestPageShowsTextAsText puts markup and very long words into names, values and reasons.
func TestPageShowsTextAsText(t *testing.T) {
	n := startForPage(t, cluster.Options{Nodes: 1}).Nodes()[0]
	const markup = `<img src=x onerror=alert(1)><blink>"'&amp;`
	name, consumer := markup+strings.Repeat("W", 200), strings.Repeat("W", 64)
	payload, err := json.Marshal(map[string]any{name: name, "n": json.Number(strings.Repeat("9", 40)), "z": markup + strings.Repeat("W", 100_000)})
	require.NoError(t, err)
	for i := range 3 {
		_, err := n.Client().Publish(t.Context(), oncelog.Event{Topic: name, EventID: fmt.Sprint(name, i), Source: name, Timestamp: time.Now(), Payload: payload})
		require.NoError(t, err)
	}
	failEvents(t, n, consumer, name, name)
	createPageMeter(t, n, oncelog.Meter{
		Name: consumer, Topics: oncelog.TopicPatterns{name}, Sum: "n", By: []string{"source", "topic"}, Window: "hour",
	})

	page := browsertest.Open(t, n.URL())
	check := func(view, selector string) {
		t.Helper()
		page.Await(`[...document.querySelectorAll('`+selector+`')].map((e) => e.textContent)`, "(?s).*"+regexp.QuoteMeta(markup[:35])+".*")
		for _, width := range []int64{390, 800, 1440} {
			page.View(width, "light")
			page.Await(`[document.documentElement, ...document.querySelectorAll('#event-body, .sheet')].filter((e) => e.scrollWidth > e.clientWidth).length`, "0")
			page.Screenshot(fmt.Sprintf("long-%s-%d", view, width))
		}
		require.Equal(t, "0", page.Value(`document.querySelectorAll('img, blink').length`))
	}
	check("cluster", "#tail-rows .topic")
	page.ClickOn("#topics a")
	page.Fill("Group by", "z")
	awaitAnswer(page, "by=z")
	page.Choose("Function", "Sum")
	page.Await(browsertest.Text("#totals td"), `29(,999){12},997`)
	page.ClickOn("#list-rows a")
	page.ClickOn("#event .payload .value")
	check("event", "#event .name")
	page.ClickOn(".choices a")
	awaitAnswer(page, "where=")
	require.Equal(t, "3 events", page.Value(eventCount), "the condition finds the events that it was made from")
	require.Equal(t, 3, strings.Count(shellOutput(t, n, page.Copy("#copy-events")+" --output json"), "\n"), "and so does the command")
	page.TabTo(chartName)
	page.Press(kb.End)
	check("events", "#totals th")
	page.Click("Meters")
	check("meters", "#meter-table tbody th")
	page.Click("Consumers")
	check("consumers", ".failures td:nth-child(2)")
	page.Value(`location.hash = '#consumers?name=` + url.QueryEscape(name) + `'`)
	check("unknown", "#consumer > p")
	require.Empty(t, page.Messages())
}

// TestPageShowsAllTopics checks the topics in the view Cluster while it stays open.
func TestPageShowsAllTopics(t *testing.T) {
	n := startForPage(t, cluster.Options{Nodes: 1}).Nodes()[0]
	page := browsertest.Open(t, n.URL())
	publishPayloads(t, n, "brief", `{}`, `{}`, `{}`)
	publishPayloads(t, n, "brief", `{}`)
	page.Await(browsertest.Rows("#topics a"), `brief\|4`)
	require.NoError(t, n.Client().SetRetention(t.Context(), oncelog.RetentionRule{Topic: "brief", MaxEvents: 1}))
	page.Await(browsertest.Rows("#topics a"), `brief\|1 kept of 4`)
	page.Await(`document.getElementById('tail-rows').children.length`, "1")

	// A frame names only the 100 largest topics.
	var events []oncelog.Event
	for i := range 2 * 110 {
		events = append(events, oncelog.Event{Topic: fmt.Sprint("topic", i/2), EventID: fmt.Sprint(i), Source: "test", Timestamp: time.Now(), Payload: []byte(`{}`)})
	}
	_, err := n.Client().PublishBatch(t.Context(), events)
	require.NoError(t, err)
	page.Await(browsertest.Text("#topics .none"), "and 103 more")
	publishPayloads(t, n, "small", `{}`)
	page.Await(`[...document.getElementById('tail-topic').options].some((option) => option.value === 'small')`, "true")
	page.Click("and 104 more")
	page.Await(`location.hash.includes('range=all')`, "true")
	page.Await(totalRows, `(?s)(topic\d+\|2\|[^\n]*\n){110}brief\|1\|.*\nsmall\|1\|.*`)
	page.Await(browsertest.Text("#totals-notes"), "Retention has removed 3 events from these topics. They might have matched.")
	require.Empty(t, page.Messages())
}

// TestPageShowsWhatATokenMayUse logs in with one token after the other.
func TestPageShowsWhatATokenMayUse(t *testing.T) {
	secret := filepath.Join(t.TempDir(), "cluster.secret")
	_, err := security.Create(secret)
	require.NoError(t, err)
	n := startForPage(t, cluster.Options{Nodes: 1, SecretFile: secret}).Nodes()[0]
	for _, topic := range []string{"usage", "salaries"} {
		publishPayloads(t, n, topic, slices.Repeat([]string{`{"about":"` + topic + `"}`}, 3)...)
		failEvents(t, n, "of-"+topic, topic, "timeout")
		createPageMeter(t, n, oncelog.Meter{Name: topic, Topics: oncelog.TopicPatterns{topic}})
	}
	createPageMeter(t, n, oncelog.Meter{Name: "all", Topics: oncelog.TopicPatterns{"*"}})
	page := browsertest.Open(t, n.URL())
	logIn := func(views string, topics oncelog.TopicPatterns, can ...access.Right) (id string) {
		token, err := n.Client().CreateToken(t.Context(), access.Settings{Name: string(can[0]) + fmt.Sprint(len(topics)), Can: can, Topics: topics})
		require.NoError(t, err)
		page.Fill("Token", token.Text)
		page.Await(browsertest.Text("nav"), views)
		return token.ID
	}
	controls := func() []string { return strings.Split(page.Value(browsertest.Controls), "\n") }
	logOut := func() {
		require.Empty(t, page.Messages(), "no request was refused")
		page.Click("Log out")
	}

	logIn(`Events\s+Meters`, oncelog.TopicPatterns{"usage"}, access.Read)
	page.Await(eventCount, "3 events")
	page.Fill("Group by", "topic")
	page.Await(totalRows, `usage\|3\|.*`)
	page.Click("Topic")
	page.Await(`[...document.getElementById('topic-names').options].map((option) => option.value)`, "usage")
	page.Click("Meters")
	page.Await(meterRows, `All events\|3`)
	require.Equal(t, "usage|ready|no events refused", page.Value(meterList))
	page.Value(`location.hash = '#meters?name=all'`)
	page.Await(browsertest.Text("#meter"), "No meter is called “all”.")
	page.Value(`location.hash = '#cluster'`)
	awaitAnswer(page, "#events")
	require.NotContains(t, page.Value(`document.body.textContent`), "salaries")
	require.Empty(t, page.Value(browsertest.Text("#health")))
	require.False(t, slices.ContainsFunc(page.Requests(), func(url string) bool { return strings.HasSuffix(url, "/cluster") }))
	picture(page, "token")
	logOut()

	logIn("Consumers", oncelog.TopicPatterns{"usage"}, access.Consume)
	page.Await(browsertest.Text("#consumer h2"), "of-usage")
	require.Equal(t, []string{
		"Consumers", "Log out", "of-usage", "Skip event 2 for of-usage", "Retry event 1 for of-usage", "Remove event 1 for of-usage",
		"openapi.json",
	}, controls())
	logOut()

	id := logIn(`Cluster\s+Events\s+Meters`, nil, access.Read)
	page.Await(browsertest.Rows("#consumers tr"), "(?s)of-.*")
	for _, name := range []string{"Publish", "Copy as curl", "of-usage"} {
		require.NotContains(t, controls(), name)
	}
	require.Empty(t, page.Messages())
	_, err = n.Client().RevokeToken(t.Context(), id)
	require.NoError(t, err)

	// The page notices that its token is gone, and asks for another one.
	logIn(`Cluster\s+Events\s+Meters\s+Consumers`, nil, access.Publish, access.Read, access.Consume)
	page.Click("Publish")
	page.Click("Publish it again")
	page.Await(browsertest.Text("#receipts"), `stored as event 7, in .* ms\nduplicate of event 7, not stored again`)
}
