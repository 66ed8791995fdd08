package ruleset

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

func TestTheMostSpecificRuleApplies(t *testing.T) {
	t.Parallel()
	ruleOf := Finder([]oncelog.RetentionRule{
		{MaxEvents: 1},
		{Topic: "u*", MaxEvents: 2},
		{Topic: "usage.*", MaxEvents: 3},
		{Topic: "usage.a", MaxEvents: 4},
		{Topic: "old*", MaxEvents: 5, Literal: true},
		{Topic: "*", MaxEvents: 6, Literal: true},
	})
	for topic, want := range map[string]uint64{
		"other": 1, "u": 2, "usage": 2, "usage.": 3, "usage.ab": 3, "usage.a": 4, "old*": 5, "older": 1, "*": 6,
	} {
		require.Equal(t, want, ruleOf(topic).MaxEvents, topic)
	}
	require.Zero(t, Finder(nil)("any"))
}
