package query

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

func TestOneRuleFindsMinutesThatWereMeantAsMonths(t *testing.T) {
	t.Parallel()
	for text, isDoubtful := range map[string]bool{"1m": true, "4m": true, "12m": true, "5m": false, "30m": false, "240s": false} {
		assert.Equal(t, isDoubtful, CheckWindow(&oncelog.Meter{Window: text, Keep: "1y"}) != nil, text)
		assert.Equal(t, isDoubtful, CheckKeepMinutes(&oncelog.Meter{Window: "day"}, text) != nil, text)
		assert.Equal(t, isDoubtful, CheckRuleMinutes(text, "") != nil, text)
		assert.NoError(t, CheckWindow(&oncelog.Meter{Window: text, Keep: "27d"}), text)
		assert.NoError(t, CheckKeepMinutes(&oncelog.Meter{Window: "minute"}, text), text)
	}
	require.NoError(t, CheckWindow(&oncelog.Meter{Window: "60m", Keep: "1y"}), "no window has five years")
	assert.ErrorContains(t, CheckRuleMinutes("60m", ""), "5y")
}
