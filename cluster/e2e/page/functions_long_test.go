//go:build long

package page

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/internal/testkit/browsertest"
)

func TestPageShowsEachFunctionOfAMeter(t *testing.T) {
	n := startForPage(t, cluster.Options{Nodes: 1}).Nodes()[0]
	createPageMeter(t, n, oncelog.Meter{
		Name: "usage", Topics: []string{"call"}, Sum: "usd", By: []string{"model"}, Window: "day",
		Also: oncelog.MeterFunctions{Sum: []string{"input"}, Max: []string{"ms"}},
	})
	for i, payload := range []string{
		`{"model":"large","usd":5,"input":100,"ms":900}`, `{"model":"large","usd":4,"input":200,"ms":700}`,
		`{"model":"small","usd":1,"input":4000}`,
	} {
		_, err := n.Client().Publish(t.Context(), oncelog.Event{
			Topic: "call", EventID: fmt.Sprint(i), Source: "test", Timestamp: time.Date(2026, 3, 1+i%2, 0, 0, 0, 0, time.UTC),
			Payload: []byte(payload),
		})
		require.NoError(t, err)
	}
	page := browsertest.Open(t, n.URL())
	page.Value(`location.hash = '#meters?name=usage&range=all'`)
	page.Await(meterRows, `large\|9\|4\|5\nsmall\|1\|–\|1`)
	page.Choose("Show", "sum(input)")
	page.Await(meterRows, `small\|4,000\|–\|4,000\nlarge\|300\|200\|100`)
	page.Await(browsertest.Text("#meter-figures"), `(?s)Sum of input.*4,300.*`)
	picture(page, "also-sum")
	page.Value(`location.hash = '#meters?name=usage&range=all&function=max(ms)'`)
	page.Await(meterRows, `large\|–\|700\|900\nsmall\|–\|–\|–`)
	page.Choose("Window", "Month")
	page.Await(meterRows, `large\|900\|900\nsmall\|–\|–`)
	picture(page, "also-max")

	const want = "window,model,count,sum(usd),sum(input),max(ms)\n" +
		"2026-03-01T00:00:00Z,large,2,9,300,900\n2026-03-01T00:00:00Z,small,1,1,4000,\n"
	require.Equal(t, "\ufeff"+want, page.Download("Download CSV", "usage.csv"))
	require.Equal(t, want, shellOutput(t, n, page.Copy("#copy-meter")+" --output csv 2>/dev/null"))

	page.Value(`location.hash = '#meters?name=usage&window=month&function=sum(input)&top=1'`)
	page.Await(meterRows, `large\|300\|300\nAll other groups\|4,000\|4,000`)

	page.Value(`location.hash = '#events?topic=call&max=ms'`)
	awaitAnswer(page, "max=ms")
	page.Click("Make it a meter")
	require.Contains(t, shellOutput(t, n, page.Copy(".offer button")+" 2>/dev/null"), "the meter ms is ready")
	createPageMeter(t, n, oncelog.Meter{Name: "ever", Topics: []string{"call"}, Also: oncelog.MeterFunctions{Sum: []string{"input"}}})
	page.Value(`location.hash = '#meters?name=ever&function=sum(input)'`)
	page.Await(meterRows, `All events\|4,300`)
	require.Empty(t, page.Messages())
}
