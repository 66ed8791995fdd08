package store

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// columnTwins are [twins] of which one has columns.
type columnTwins struct {
	twins
	// compared counts the totals, and fromColumns those for which columns were read.
	compared, fromColumns *int
}

var (
	// Some amounts are at the limits of a shape, and some only look like numbers.
	twinAmounts = []string{
		`0`, `-0`, `-0.0`, `0.10`, `"0.10"`, `"0.1"`, `0.1`, `"-12.500"`, `-3`, `"007"`, `"1."`, `".5"`, `"-"`, `"n/a"`, `""`,
		`null`, `true`, `[1]`, `{"id":7}`, `1e3`, `"1E-2"`, `1e99`, `1e30`, `0.000000000000000001`, `0.0000000000000000001`,
		`0.30000000000000004`, `35184372088831`, `35184372088832`, `-35184372088831`, `9999999999999999999`,
		`"18446744073709551616"`, `99999999999999999999.5`, `"\u0031\u0032"`, `"1 "`, `"+1"`, `"1.2.3"`, `85070591730234615865`,
	}
	amountConditions = []string{"usd>0.1", "usd=0.1", `usd="0.10"`, "usd~10", "usd<=-0", "usd", "usd!=0", "usd>a", "n!=3", "n>=0"}
	twinColumns      = []string{"customer", "usd", "n", "user.id", "customer.id", "user", "/payload/user/id"}
	// Clocks change after each of the first three: in Berlin, twice, and by half an hour on Lord Howe Island.
	twinStarts = []time.Time{
		time.Date(2026, 3, 28, 23, 0, 0, 0, time.UTC), time.Date(2026, 10, 24, 23, 0, 0, 0, time.UTC),
		time.Date(2026, 4, 4, 13, 0, 0, 0, time.UTC), time.Unix(0, 0), time.Date(2200, 1, 1, 0, 0, 0, 0, time.UTC),
	}
)

func (w *columnTwins) open(t *rapid.T) {
	o := Options{Index: rapid.SampledFrom([][]string{nil, {"customer"}}).Draw(t, "index"), Columns: twinColumns}
	if rapid.IntRange(0, 5).Draw(t, "fewer columns") == 5 {
		o.Columns = twinColumns[:2]
	}
	w.indexed = openWithFilesIn(t, w.fs, w.dir, w.fileIDs, o)
}

func (w *columnTwins) publish(t *rapid.T) {
	random := rand.New(rand.NewPCG(rapid.Uint64().Draw(t, "seed"), 0))
	size := rapid.SampledFrom([]int{1, 5, 150}).Draw(t, "batch")
	start := rapid.SampledFrom(twinStarts).Draw(t, "start")
	step := rapid.SampledFrom([]time.Duration{7 * time.Second, time.Minute + time.Millisecond, time.Hour + 1}).Draw(t, "step")
	topics := rapid.SampledFrom([][]string{{"a"}, {"a", "a", "a", "a", "b", "b", "b", "rare", "42", "0"}}).Draw(t, "topics")
	usually := func(usual string, odd []string) string {
		if random.IntN(4) == 0 {
			return odd[random.IntN(len(odd))]
		}
		return usual
	}
	entries := make([]entry, rapid.SampledFrom([]int{70, 20, 1}).Draw(t, "batches"))
	for i := range entries {
		for range 1 + random.IntN(size) {
			n := len(w.events)
			layout := usually(`{"customer":%s,"user":{"id":%d},"n":%d,"usd":%s}`, []string{`{"client":%s,"user.id":%d,"n":%d,"usd":%s,"usd":5}`})
			customer := usually(fmt.Sprintf(`"c%d"`, random.IntN(100)), twinValues)
			amount := usually(fmt.Sprintf(`"%d.%03d"`, random.IntN(9)-2, random.IntN(1000)), twinAmounts)
			e := event(topics[random.IntN(len(topics))], fmt.Sprint(n), fmt.Sprintf(layout, customer, random.IntN(5), random.IntN(10), amount))
			e.Source = []string{"x", "y", "7"}[random.IntN(3)]
			e.Timestamp = start.Add(step * time.Duration(n%3000+random.IntN(50))).UTC()
			entries[i].records = AppendRecord(entries[i].records, e)
			w.events = append(w.events, oncelog.Record{ID: uint64(n + 1), Event: *e})
		}
	}
	for _, s := range w.both() {
		apply(t, s, s.Applied().Index+1, entries...)
	}
}

func (w *columnTwins) drawAggregation(t *rapid.T) oncelog.Aggregation {
	q := drawQuery(t, w.events)
	a := oncelog.Aggregation{Query: oncelog.Query{Since: q.Since, Until: q.Until, Source: q.Source}}
	switch rapid.IntRange(0, 2).Draw(t, "selectors") {
	case 0:
		a.Allowed = rapid.SampledFrom([]oncelog.TopicPatterns{nil, {"a*"}, {"4*", "0", "b"}}).Draw(t, "the token's topics")
	case 1:
		a.Query = oncelog.Query{Topics: q.Topics, After: q.After, Before: q.Before}
	default:
		a.Query = q
		a.Order, a.Limit, a.From, a.Whole, a.Search = oncelog.ByID, 0, oncelog.Moment{}, 0, nil
	}
	fields := rapid.SampledFrom(append([]string{"usd", "payload.usd", "topic", "source"}, twinColumns...))
	a.Where = rapid.SliceOfN(rapid.SampledFrom(slices.Concat(twinConditions, amountConditions)), 0, 2).Draw(t, "where")
	a.By = rapid.SliceOfNDistinct(fields, 0, 3, rapid.ID).Draw(t, "by")
	for _, field := range rapid.SliceOfN(fields, 0, 4).Draw(t, "fields") {
		a.Functions = append(a.Functions, rapid.SampledFrom(oncelog.FunctionKinds()).Draw(t, "function").Of(field))
	}
	if len(a.By) > 0 {
		a.Top = rapid.SampledFrom([]int{0, 0, 3}).Draw(t, "top")
	}
	a.Window = rapid.SampledFrom([]string{"", "", "1s", "20m", "hour", "6h", "day", "week", "month"}).Draw(t, "window")
	a.Zone = rapid.SampledFrom([]string{"", "Europe/Berlin", "Asia/Kathmandu", "Australia/Lord_Howe", "Africa/Monrovia"}).Draw(t, "zone")
	return a
}

func (w *columnTwins) compare(t *rapid.T) {
	w.catchUp(t)
	for range 2 {
		a := w.drawAggregation(t)
		want, got := aggregate(t, w.plain, a, false), aggregate(t, w.indexed, a, rapid.Bool().Draw(t, "merge often"))
		require.Equal(t, strings.Split(want.text, "\n"), strings.Split(got.text, "\n"), "%+v", a)
		*w.compared++
		if got.batches > 0 {
			*w.fromColumns++
		}
	}
}

// TestColumnsChangeNoTotal is the long version of this test.
func TestColumnsChangeNoTotalInAFewLogs(t *testing.T) {
	_, fromColumns := checkColumnTwins(t, scaled(3))
	require.Positive(t, fromColumns)
}

// checkColumnTwins compares the totals of a number of random logs, or of more until one has read columns.
func checkColumnTwins(t *testing.T, logs int) (compared, fromColumns int) {
	t.Parallel()
	testenv.Slow(t)
	var begun, passed int
	rapid.Check(t, func(t *rapid.T) {
		// rapid only has a flag for the number of cases, which would apply to all tests.
		// After a failure, it needs any number of cases to simplify the log.
		if passed >= logs && fromColumns > 0 && passed == begun {
			return
		}
		begun++
		w := &columnTwins{twins: newTwins(t, 200, 3000, 10_000), compared: &compared, fromColumns: &fromColumns}
		w.open(t)
		w.publish(t)
		t.Repeat(map[string]func(*rapid.T){
			"": w.compare, "publish": w.publish, "trim": w.trim, "erase": w.erase, "restore": w.restore, "damage": w.damage,
			"run": w.addRun,
			"restart": func(t *rapid.T) {
				require.NoError(t, w.indexed.Close())
				w.open(t)
			},
		})
		passed++
	})
	t.Logf("%d totals were compared, and %d of them read columns", compared, fromColumns)
	return compared, fromColumns
}
