package client_test

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

func TestAStatementSkipsCutResponses(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const start = `{"month":"2026-11","rows":[{"used":"5","later":{}}`
		current := newNode(t, says(start), says(start+`],"totals":{"groups":1}}`)).URL
		s, err := newClient(t, []string{current}).MeterStatement(t.Context(), "m", oncelog.StatementQuery{}, oncelog.Linearizable)
		require.NoError(t, err)
		require.Equal(t, []oncelog.StatementRow{{Used: "5"}}, s.Rows)
		require.Equal(t, uint64(1), s.Totals.Groups)
	})
}

func TestWaitingForABalanceEndsWithItsFailure(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, says(`{"ready":false}`), says(`{"ready":false,"failure":"events are missing"}`))
		_, err := newClient(t, []string{n.URL}).AwaitMeter(t.Context(), "m", nil)
		require.ErrorIs(t, err, oncelog.ErrRefused)
		require.ErrorContains(t, err, "events are missing")
	})
}
