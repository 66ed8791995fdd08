package httpapi_test

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

// settledLog takes every event for the retry of a settlement. cluster/e2e/interop/packages tests real holds.
type settledLog struct{ watchedLog }

func (*settledLog) FindSettlements(_ context.Context, events []oncelog.Event) ([]oncelog.Receipt, error) {
	return slices.Repeat([]oncelog.Receipt{{Status: oncelog.Duplicate, ID: 1}}, len(events)), nil
}

func (*settledLog) HasOpenHolds() bool { return false }

func TestRetriesAboveTheRateWriteNothing(t *testing.T) {
	t.Parallel()
	var writes atomic.Int64
	s := newTokenServer(t, &settledLog{watchedLog{before: func() { writes.Add(1) }}})
	_, token := s.create(`{"name":"shop","can":["publish"],"rate":1}`)
	for range 2 {
		status, text := s.do("POST", "/publish/batch", token, "["+strings.Repeat(good+",", 999)+good+"]")
		require.Equal(t, 200, status, text)
	}
	status, _ := s.do("POST", "/v1/logs", token, wideRequest(1, ""))
	require.Equal(t, 429, status, "a shipper's later parts would pass too")
	require.Equal(t, int64(1), writes.Load())
}
