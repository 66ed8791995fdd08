package eval_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
)

// The meters' fields overlap and contain each other, so one meter's search ends where another's continues.
func TestAPanelReadsWhatEachGaugeReadsAlone(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		records, field := drawRecords(t, time.Unix(0, 0)), rapid.SampledFrom(fields)
		var shared, alone []*eval.Gauge
		for range 6 {
			m := oncelog.Meter{Sum: field.Draw(t, "sum"), By: rapid.SliceOfN(field, 0, 3).Draw(t, "by"), Window: "day"}
			m.Also.Max = rapid.SliceOfN(field, 0, 2).Draw(t, "max")
			if _, condition := drawCondition(t, records); rapid.Bool().Draw(t, "has a condition") {
				m.Where = []string{condition}
			}
			if plan, err := eval.NewMeterPlan(&m, time.UTC); err == nil {
				shared = append(shared, plan.NewGauge())
				alone = append(alone, plan.NewGauge())
			}
		}
		panel := eval.NewPanel(shared)
		for _, r := range records {
			panel.SetEvent(view(&r))
			for i, gauge := range alone {
				var want, got eval.Reading
				require.Equal(t, gauge.Read(view(&r), &want), panel.Read(i, &got))
				require.Equal(t, want, got)
			}
		}
	})
}
