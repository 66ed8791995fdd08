package retention

import (
	"context"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/internal/part"
	"github.com/oncelog/oncelog/raftfsm"
)

// Earlier versions stop at an entry with a rule for a prefix, even if the rule is refused.
func TestARuleTooManyStaysOutOfTheLog(t *testing.T) {
	t.Parallel()
	var rules []oncelog.RetentionRule
	for i := range raftfsm.MaxRules {
		rules = append(rules, oncelog.RetentionRule{Topic: strconv.Itoa(i), MaxEvents: 1})
	}
	proposed := 0
	trimmer := &Trimmer{Rules: func() []oncelog.RetentionRule { return rules }, Cluster: &part.Funcs{
		ProposeFunc: func(context.Context, ...raftfsm.Operation) (uint64, error) { proposed++; return 0, nil },
		CatchUpFunc: func(context.Context) error { return nil },
		KnowsFunc:   func(context.Context, raftfsm.Kind) error { return nil },
	}}
	err := trimmer.Set(t.Context(), oncelog.RetentionRule{Topic: "usage.*", MaxEvents: 1})
	require.Zero(t, proposed)
	require.ErrorIs(t, err, oncelog.ErrRefused)
	require.NoError(t, trimmer.Set(t.Context(), oncelog.RetentionRule{Topic: "7", Forever: true}), "it replaces a rule")
	require.Equal(t, 1, proposed)
}
