package notice

import (
	"fmt"
	"math/big"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
)

func amount(text string) eval.Amount {
	a, _ := eval.ParseAmount([]byte(text))
	return a
}

// Don't update the golden file: nodes of two versions would store different events.
func TestTheBytesOfNoticesNeverChange(t *testing.T) {
	t.Parallel()
	m := oncelog.Meter{Name: "m", Topics: []string{"a"}, By: []string{"user.org.id", "payload.source", "user.name", `a "b"`}}
	thresholds, err := New(&m, oncelog.Thresholds{Notices: "n", Total: []string{"1e1", "2.50"}, Percent: []string{"33.33"}, Of: "q"})
	require.NoError(t, err)
	plan, err := eval.NewMeterPlan(&m, time.UTC)
	require.NoError(t, err)
	groupOf := func(payload []byte) eval.Group {
		var r eval.Reading
		plan.NewGauge().Read(&eval.Event{Payload: payload}, &r)
		return r.Group
	}

	var got strings.Builder
	for i, cause := range []string{
		`{"user":{"org":{"id":"acme"},"name":"Bäcker <&> \u2028"},"source":"web","a \"b\"":"\u0001\n\"\\/"}`,
		`{"user.org.id":4.20,"source":null,"a \"b\"":""}`,
		`{"user":{"name":["x",{"y":true}]}}`,
		`{}`,
	} {
		c := Crossing{
			Figures: Figures{Used: eval.AmountOf(uint64(4 + 3*i)), Of: eval.AmountOf(uint64(15 * i))}, Event: &eval.Event{Payload: []byte(cause)},
			Window: time.Date(2026, 4, 1, 0, 0, 0, 0, time.FixedZone("", 1800*i)), Cause: 4711, Key: []byte{0x5c, byte(i)},
			ProcessedAt: time.Unix(1, 0),
		}
		c.Reached = thresholds.Crossed(&Figures{Of: c.Of}, &c.Figures)
		e := thresholds.NewReader().Notice(&c, nil)
		fmt.Fprintf(&got, "%s %s %s %+q\n", e.Topic, e.EventID, e.Source, string(e.Payload))

		require.NoError(t, e.Validate())
		require.Equal(t, groupOf([]byte(cause)), groupOf(e.Payload), "the meter's fields must find the notice")
		parsed, err := oncelog.ParseNotice(e.Payload)
		require.NoError(t, err)
		require.Equal(t, c.Reached, parsed.Reached)
		_, err = oncelog.ParseNotice([]byte(cause))
		require.ErrorContains(t, err, "isn't a notice")
	}
	want, err := os.ReadFile("testdata/notices.golden")
	require.NoError(t, err)
	require.Equal(t, string(want), got.String())
}

func TestPercentagesAreExactForAnyNumber(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		of := rapid.StringMatching(`[1-9][0-9]{0,5}(e1[0-9]|e2[0-9]|e-1[0-9]|e-2[0-9])?`).Draw(t, "of")
		points := rapid.Uint64Range(1, 100*maxPercent).Draw(t, "basis points")
		exact, _ := new(big.Rat).SetString(of)
		exact.Mul(exact, big.NewRat(int64(points), whole))
		f := Figures{Used: amount(strings.TrimRight(exact.FloatString(39), "0") + "0"), Of: amount(of)}
		require.True(t, f.reaches(points))
		require.False(t, f.reaches(points+1))
		f.Used = f.Used.Minus(amount(rapid.SampledFrom([]string{"1e-40", "0.000000000000000001", "7"}).Draw(t, "less")))
		require.False(t, f.reaches(points))
	})
}
