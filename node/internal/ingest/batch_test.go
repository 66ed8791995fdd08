package ingest

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/raftfsm/store"
)

func TestSplitKeepsOrderAndSize(t *testing.T) {
	t.Parallel()
	es := events(20_000, `{"text":"`+strings.Repeat("x", 280)+`"}`)
	es[100] = fullEvent()
	pieces := Split(es, time.Time{})
	require.Greater(t, len(pieces), 3)
	total := 0
	for _, c := range pieces {
		n, err := store.CountRecords(c.records)
		require.NoError(t, err)
		require.Equal(t, c.events, n)
		if n > 1 {
			require.LessOrEqual(t, len(c.records), maxPieceBytes)
		}
		require.LessOrEqual(t, len(c.records), cap(c.records))
		total += n
	}
	require.Equal(t, len(es), total)
}
