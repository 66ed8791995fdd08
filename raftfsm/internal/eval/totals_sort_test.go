package eval_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
)

func TestRowsAreSortedLikeTheModels(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 1))
	letters := func(n int) string {
		var text strings.Builder
		for range n {
			text.WriteString([]string{"a", "b", "~", "é", `\u0000`}[random.IntN(5)])
		}
		return text.String()
	}
	for name, text := range map[string]func() string{
		"few":                   func() string { return `"` + letters(1) + `"` },
		"shared bytes":          func() string { return fmt.Sprintf(`"cus_%03d_x_%d"`, random.IntN(30), random.IntN(3)) },
		"different lengths":     func() string { return `"x` + letters(random.IntN(4)) + `"` },
		"equal leads":           func() string { return `"` + strings.Repeat(letters(1), 9) + letters(3) + `"` },
		"a long common prefix":  func() string { return `"` + strings.Repeat("x", 126) + letters(4) + `"` },
		"missing and empty too": func() string { return []string{`null`, `""`, `"` + letters(2) + `"`}[random.IntN(3)] },
	} {
		records := make([]oncelog.Record, 500)
		for i := range records {
			records[i] = oncelog.Record{ID: uint64(i + 1), Event: oncelog.Event{
				Timestamp: time.Unix(int64(random.IntN(7)-3)*1e7, 0), Payload: fmt.Appendf(nil, `{"a":%s,"b":%s}`, text(), text()),
			}}
		}
		for _, a := range []oncelog.Aggregation{
			{By: []string{"a"}}, {By: []string{"a", "b"}}, {By: []string{"a"}, Window: "day"}, {By: []string{"a"}, Window: "day", Top: 20},
		} {
			t.Run(name, func(t *testing.T) { requireSameTotals(t, plainTotals(a, records), aggregate(t, a, records)) })
		}
	}
}
