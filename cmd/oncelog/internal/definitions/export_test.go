package definitions

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

var seeds = flag.Uint64("seeds", 4, "how many random clusters to copy")

func TestAnExportRebuildsARandomCluster(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for seed := range *seeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			original, empty := startNode(t), startNode(t)
			dice{rand.New(rand.NewPCG(seed, 0))}.define(t, original)
			text, err := Export(t.Context(), original)
			require.NoError(t, err)
			t.Logf("%d tables, %d of them with thresholds", strings.Count(text, "\n[")+1, strings.Count(text, ".thresholds]"))
			require.NoError(t, apply(t.Context(), empty, fileOf(t, text), true), text)
			require.Equal(t, definitionsOf(t, original), definitionsOf(t, empty))
			for _, log := range []*client.Client{original, empty} {
				require.Empty(t, outline(planOf(t, log, text)))
			}
		})
	}
}

func TestAnExportLeavesOutARuleThatCanNoLongerBeSet(t *testing.T) {
	t.Parallel()
	s := stateOf(fileOf(t, "retention.a.max-age = '1y'"))
	s.rules = append(s.rules, oncelog.RetentionRule{Topic: "*.invoice", MaxEvents: 1})
	require.Contains(t, s.text(), `# The rule for the one topic "*.invoice" is left out`)
	require.False(t, compare(fileOf(t, s.text()), s).Differs())
}

// definitionsOf doesn't use Export, so that a field which Export forgets makes a difference.
func definitionsOf(t *testing.T, log *client.Client) []any {
	s, err := readDefinitions(t.Context(), log)
	require.NoError(t, err)
	require.NotZero(t, len(s.schemas)*len(s.meters)*len(s.consumers)*len(s.rules))
	all := []any{s.schemas, s.rules}
	for _, m := range s.meters {
		all = append(all, m.Meter, m.Thresholds, m.Protected)
	}
	for _, c := range s.consumers {
		all = append(all, c.Name, c.ConsumerSettings)
	}
	return all
}

type dice struct{ *rand.Rand }

func pick[T any](d dice, values ...T) T { return values[d.IntN(len(values))] }

func (d dice) several(least, most int, one func() string) (all []string) {
	for range least + d.IntN(most-least+1) {
		all = append(all, one())
	}
	return all
}

func (d dice) text() string {
	return strings.Join(d.several(1, 3, func() string {
		return pick(d, "a", "B", "7", ".", ",", " ", `"`, "'", "'''", `\`, "#", "=", "]", "%", "&", "<", "*", "ä", "日本", "😀", "\u2028", "\ufeff", "\U000e0001")
	}), "")
}

func (d dice) topic() string { return d.text() + pick(d, "", "*") }
func (d dice) field() string { return pick(d, "usd", "user.id", "größe", "/payload/"+d.text()) }

func (d dice) condition() string {
	return pick(d, "!error", "status >= 500", "tags[]=a,b", d.field()+pick(d, "=", "!=")+d.text(), "a=x\n\t\x7f\x01y")
}

// define tries to create random objects. The node decides which of them are valid.
func (d dice) define(t *testing.T, log *client.Client) {
	ctx := t.Context()
	try := func(_ any, err error) {
		if !errors.Is(err, oncelog.ErrInvalid) {
			require.NoError(t, err)
		}
	}
	for i := range 20 {
		name := fmt.Sprint(pick(d, "", "a.b.", "-", "_", "..", "true"), i)
		title, _ := json.Marshal(d.text() + pick(d, "", "\n", "\x7f"))
		// Indenting would make the last document too large.
		document := pick(d, `{"const": 12345678901234567890.10, "title": `+string(title)+"}", "true", "false",
			`{"examples":[`+strings.Repeat("1,", 12_000)+"1]}")
		try(log.SetSchema(ctx, oncelog.Schema{Topic: d.topic(), Document: []byte(document)}))
		try(log.CreateMeter(ctx, d.meter(name)))
		try(log.Consumer(ctx, name, oncelog.ConsumerSettings{
			Topics: d.several(0, 3, d.topic), Source: pick(d, "", d.text()), Where: d.several(0, 2, d.condition),
			Key: pick(d, "", "source", "/payload/"+d.text()), Lanes: d.IntN(4), After: pick(d, 0, oncelog.Newest),
			Lease: pick(d, 0, 61*time.Second, time.Hour), MaxAttempts: pick(d, 0, 3, oncelog.NoLimit),
		}))
		rule := oncelog.RetentionRule{
			Topic: pick(d, "", d.topic(), d.topic()), MaxAge: pick(d, 0, 90*time.Minute, 3601*time.Second, 48*time.Hour),
			MaxEvents: pick[uint64](d, 0, 1, math.MaxUint64), MaxBytes: pick[uint64](d, 0, 1001, 5e9, 3<<30, math.MaxUint64),
			KeepKeys: pick(d, 0, 49*time.Hour),
		}
		try(nil, log.SetRetention(ctx, pick(d, rule, rule, oncelog.RetentionRule{Topic: rule.Topic, Forever: true})))
	}
	meters, err := log.Meters(ctx, oncelog.Linearizable)
	require.NoError(t, err)
	for _, m := range meters {
		numbers := []string{"0.10", pick(d, "1e6", "0.0000001", "12345678901234567890.123456789")}
		thresholds := oncelog.Thresholds{Notices: "n" + d.text(), Percent: []string{"99.99", "80"}, Balance: numbers}
		if !m.IsBalance() {
			thresholds.Balance, thresholds.Total, thresholds.Of = nil, numbers, d.field()
		}
		try(log.AwaitMeter(ctx, m.Name, nil))
		try(log.SetThresholds(ctx, m.Name, thresholds))
		change := oncelog.MeterChange{Protected: pick(d, nil, new(true)), Where: d.several(0, 1, d.condition)}
		change.Aliases = d.several(0, 2, func() string { return m.Sum + "=" + d.field() })
		try(log.ChangeMeter(ctx, m.Name, change))
	}
}

func (d dice) meter(name string) oncelog.Meter {
	m := oncelog.Meter{
		Name: name, Topics: d.several(1, 2, d.topic), Where: d.several(0, 2, d.condition),
		Sum: pick(d, "", "n", d.field()), By: d.several(0, 2, d.field), Zone: pick(d, "", "utc", "Asia/Kolkata"),
	}
	if d.IntN(3) == 0 {
		m.Grants, m.After = pick(d, "shared", d.text()), new(uint64)
		return m
	}
	some := func() []string { return pick(d, nil, []string{"/payload/x" + d.text()}) }
	m.Also = oncelog.MeterFunctions{Sum: some(), Min: some(), Max: some(), Avg: some(), Last: some()}
	if m.Window = pick(d, "", "60s", "6h", "1d", "14d", "month"); m.Window != "" {
		m.Keep = pick(d, "", "forever", "90m", "1y")
	}
	return m
}
