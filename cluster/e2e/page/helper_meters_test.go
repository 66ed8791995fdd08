//go:build long

package page

import (
	"encoding/csv"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/internal/testkit/browsertest"
)

// What the view Meters shows.
var (
	meterList = browsertest.Rows("#meter-list a")
	meterRows = browsertest.Rows("#meter-table tbody tr")
)

// makeMeters turns a question about the sample events into a meter, as the page suggests, and compares
// the view Meters with the command line.
func makeMeters(t *testing.T, page *browsertest.Page, n *cluster.Node) {
	const markup = "<img src=x>"
	page.Await(browsertest.Text("#meter"), "(?s)No meters yet.*")
	shellOutput(t, n, page.Value(browsertest.Text("#meter pre")))
	page.Value(`location.hash = '#events?topic=usage&sum=tokens&by=customer'`)
	awaitAnswer(page, "by=customer")
	scanned := sumsIn(page, "totals")
	page.Click("Make it a meter")
	page.Screenshot("offer")
	require.Equal(t, "the meter tokens-by-customer is ready\n", shellOutput(t, n, page.Copy(".offer button")))

	page.Click("Meters")
	page.Click("tokens-by-customer")
	page.Await(browsertest.Text("#meter h2"), "tokens-by-customer")
	require.Equal(t, scanned, sumsIn(page, "meter-table"))

	// The second event doesn't fit. The view notices both without a click.
	for id, want := range []error{nil, oncelog.ErrOverLimit} {
		_, err := n.Client().Publish(t.Context(), oncelog.Event{
			Topic: "usage", EventID: strconv.Itoa(id), Source: "test", Timestamp: time.Now(),
			Payload: []byte(`{"customer":"` + markup + `","user":"acme-01","tokens":700000.5}`),
			Limits:  oncelog.Limits{"tokens-by-customer": "1000000"},
		})
		require.ErrorIs(t, err, want)
	}
	page.Await(meterList, `tokens\|ready\|no events refused\ntokens-by-customer\|ready\|1 event refused`)
	page.Await(meterRows, `(?s).*\n`+markup+`\|700,000\.5\|.*`)
	picture(page, "meters")
	want := shellOutput(t, n, "oncelog meter show tokens-by-customer --output csv")
	require.ElementsMatch(t, sumsOf(t, want), sumsIn(page, "meter-table"))
	require.Equal(t, "\ufeff"+want, page.Download("Download CSV", "tokens-by-customer.csv"))
	t.Logf("%d sums equal those of oncelog meter show", len(sumsOf(t, want)))

	all := page.Value(meterRows)
	page.Fill("customer", markup)
	page.Await(meterRows, markup+`\|700,000\.5\|700,000\.5`)
	require.Equal(t, sumsOf(t, shellOutput(t, n, page.Copy("#copy-meter")+" --output csv")), sumsIn(page, "meter-table"))
	require.Equal(t, "0", page.Value(`document.querySelectorAll('img').length`))
	page.Fill("customer", "nobody")
	page.Await(browsertest.Text("#meter-totals"), "The meter has counted no such events.")
	page.Fill("customer", " ")
	page.Press("\b\r")
	page.Await(meterRows, regexp.QuoteMeta(all))

	page.Click("acme")
	page.Await(meterRows, `acme\|[^\n]*`)
	require.Equal(t, "acme", page.Value(`document.querySelector('#meter-controls input').value`))
	day := sumsIn(page, "meter-table")[5]
	page.ClickOn("#meter-chart g rect:nth-last-child(6)")
	page.Await(meterRows, `acme\|[\d,]+\|[\d,]+`)
	require.Equal(t, []string{day}, sumsIn(page, "meter-table"))
	require.Equal(t, day[:len(time.DateOnly)], page.Value(`document.querySelector('#meter-controls :checked').text`))

	page.Click("tokens")
	page.Await(browsertest.Text("#meter h2"), "tokens")
	picture(page, "monthly")
	showHolds(t, page, n)
	require.Empty(t, page.Messages())
}

// showHolds continues with the monthly meter. Its table has a column for holds only while there are any.
func showHolds(t *testing.T, page *browsertest.Page, n *cluster.Node) {
	head := browsertest.Rows("#meter-table thead tr")
	require.NotContains(t, page.Value(head), "Held")
	var holds []oncelog.Hold
	for _, customer := range []string{"acme", "acme", "newcomer"} {
		estimate, err := oncelog.NewEvent("usage", map[string]any{"customer": customer, "tokens": 4000.25})
		require.NoError(t, err)
		holds = append(holds, oncelog.NewHold(estimate, oncelog.Limits{"tokens": "1e12"}))
	}
	// A group without events in this window isn't listed, and the sample may end in the last month.
	earlier, err := oncelog.NewEvent("usage", `{"customer":"acme","tokens":1}`)
	require.NoError(t, err)
	earlier.Timestamp = holds[0].Timestamp
	_, err = n.Client().Publish(t.Context(), earlier)
	require.NoError(t, err)
	for _, h := range holds {
		h.Timestamp = earlier.Timestamp
		_, err := n.Client().Hold(t.Context(), h)
		require.NoError(t, err)
	}
	page.Await(meterRows, `(?s)(.*\n)?acme\|[\d,]+\|8,000\.5\|.*`)
	require.Regexp(t, `^customer\|[^|]*\|Held\|`, page.Value(head))
	_, err = n.Client().Hold(t.Context(), oncelog.NewHold(oncelog.Event{
		Topic: "usage", EventID: "no room", Source: "test", Timestamp: earlier.Timestamp, Payload: earlier.Payload,
	}, oncelog.Limits{"tokens": "0"}))
	require.ErrorIs(t, err, oncelog.ErrOverLimit)
	page.Await(meterList, `(?s)tokens\|ready\|1 hold refused.*`)
	picture(page, "held")
	page.Fill("customer", "newcomer")
	page.Await(meterRows, `newcomer\|0\|4,000\.25\|0`)
	require.NoError(t, n.Client().Release(t.Context(), holds[2].Key(), holds[2].Holder))
	page.Await(browsertest.Text("#meter-totals"), "The meter has counted no such events.")
}

// createPageMeter creates a meter, and waits until it's ready.
func createPageMeter(t *testing.T, n *cluster.Node, m oncelog.Meter) {
	t.Helper()
	_, err := n.Client().CreateMeter(t.Context(), m)
	require.NoError(t, err)
	_, err = n.Client().AwaitMeter(t.Context(), m.Name, nil)
	require.NoError(t, err)
}

// sumsOf returns "DAY GROUP SUM" for each row of daily totals in CSV.
func sumsOf(t *testing.T, text string) (sums []string) {
	t.Helper()
	rows, err := csv.NewReader(strings.NewReader(text)).ReadAll()
	require.NoError(t, err)
	for _, row := range rows[1:] {
		sums = append(sums, row[0][:len(time.DateOnly)]+" "+row[1]+" "+row[3])
	}
	return sums
}

// sumsIn is like sumsOf, for the cells of the page's table with this id.
func sumsIn(page *browsertest.Page, id string) []string {
	return strings.Split(page.Value(`[...document.querySelectorAll('#`+id+` td:nth-child(n+3)')]
		.filter((cell) => cell.textContent !== '–')
		.map((cell) => [cell.closest('table').rows[0].cells[cell.cellIndex].title,
			cell.parentNode.firstChild.textContent, cell.textContent.replaceAll(',', '')].join(' '))`), ",")
}
