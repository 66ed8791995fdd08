//go:build long

package page

import (
	"encoding/csv"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp/kb"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/internal/testkit/browsertest"
)

// barHeights is a function that returns the height of each bar of a chart, as someone would read it
// from the scale. The scale's labels must be in thousands or millions.
const barHeights = `((chart) => {
	const levels = [...chart.querySelectorAll('line.base')], [zero, top] = [levels[0], levels.at(-1)];
	const label = top.nextSibling.textContent, most = parseFloat(label) * { K: 1e3, M: 1e6 }[label.at(-1)];
	const base = zero.y1.baseVal.value, bars = Map.groupBy(chart.querySelectorAll('g rect'), (part) => part.x.baseVal.value);
	return [...bars].sort(([a], [b]) => a - b)
		.map(([, parts]) => most * (base - Math.min(...parts.map((part) => part.y.baseVal.value))) / (base - top.y1.baseVal.value));
})`

// However many groups there are, each bar and the headline show the total of all of them.
func TestPageChartsAllGroups(t *testing.T) {
	n := startForPage(t, cluster.Options{Nodes: 1}).Nodes()[0]
	page := browsertest.Open(t, n.URL())
	for _, groups := range []int{50, 5000} {
		topic := fmt.Sprint("usage-", groups)
		publishGroups(t, n, topic, groups)
		createPageMeter(t, n, oncelog.Meter{Name: topic, Topics: []string{topic}, Sum: "tokens", By: []string{"customer"}, Window: "day"})
		scanned := shellOutput(t, n, "oncelog aggregate --sum tokens --window day --output csv --topic "+topic)
		rows, err := csv.NewReader(strings.NewReader(scanned)).ReadAll()
		require.NoError(t, err)
		var days []int
		for _, row := range rows[1:] {
			sum, err := strconv.Atoi(row[2])
			require.NoError(t, err)
			days = append(days, sum)
		}

		page.Value(`location.hash = '#events?sum=tokens&by=customer&window=day&zone=UTC&topic=` + topic + `'`)
		awaitAnswer(page, topic)
		picture(page, fmt.Sprint("groups-events-", groups))
		requireChart(t, page, "#chart", "#summary b", days)

		page.Value(`location.hash = '#meters?name=` + topic + `'`)
		page.Await(browsertest.Text("#meter h2"), topic)
		picture(page, fmt.Sprint("groups-meter-", groups))
		requireChart(t, page, "#meter-chart", "#meter-figures b", days)
		require.Equal(t, scanned, shellOutput(t, n, "oncelog meter show --ungrouped --output csv "+topic))
		require.Contains(t, page.Value(meterRows), "\nAll other groups|")
	}
	require.Empty(t, page.Messages())
}

// publishGroups publishes a week of usage. On its first day, only the smallest customer has any.
func publishGroups(t *testing.T, n *cluster.Node, topic string, groups int) {
	t.Helper()
	for day := range 7 {
		var events []oncelog.Event
		for rank := 1; rank <= groups; rank++ {
			if day == 0 && rank < groups || day > 0 && (rank+day)%4 == 0 {
				continue
			}
			events = append(events, oncelog.Event{
				Topic: topic, EventID: fmt.Sprint(day, "-", rank), Source: "test", Timestamp: time.Now().UTC().AddDate(0, 0, day-6),
				Payload: fmt.Appendf(nil, `{"customer":"customer-%d","tokens":%d}`, rank, 1000+day*(100+30_000/rank)),
			})
		}
		_, err := n.Client().PublishBatch(t.Context(), events)
		require.NoError(t, err)
	}
}

// requireChart compares a chart's bars, their tips and the headline with the total of each day.
func requireChart(t *testing.T, page *browsertest.Page, chart, headline string, days []int) {
	t.Helper()
	heights := strings.Split(page.Value(barHeights+`(document.querySelector('`+chart+`'))`), ",")
	require.Len(t, heights, len(days), chart)
	total := 0
	for i, want := range days {
		height, err := strconv.ParseFloat(heights[i], 64)
		require.NoError(t, err)
		require.InDelta(t, want, height, float64(days[len(days)-1])/200, "%s, bar %d", chart, i) // about a pixel
		total += want
	}
	const withoutCommas = `.replaceAll(',', '')`
	require.Equal(t, strconv.Itoa(total), page.Value(`(`+browsertest.Text(headline)+`)`+withoutCommas), headline)
	page.Value(`document.querySelector('` + chart + `').focus()`)
	page.Press(kb.Home)
	for _, want := range days {
		page.Await(`document.querySelector('`+chart+` .tip p:last-child').textContent`+withoutCommas, fmt.Sprint("Total", want))
		page.Press(kb.ArrowRight)
	}
	page.Screenshot("groups-tip")
	page.Press(kb.Escape)
	t.Logf("%s: the bars are %v, and the headline is %d", chart, days, total)
}
