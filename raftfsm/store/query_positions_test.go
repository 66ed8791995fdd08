package store

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

func TestEventsAtReturnsTheLiveEvents(t *testing.T) {
	t.Parallel()
	s := openIndexed(t, vfs.NewMem(), 0)
	addUsage(t, s, 200, oneOfTen)
	apply(t, s, s.Applied().Index+1, entry{records: AppendRecord(nil, event("kept", "1", `{}`))})
	addUsage(t, s, 600, oneOfTen)
	var odd []uint64
	for id := uint64(1); id < s.LastID()+10; id += 2 {
		odd = append(odd, id)
	}
	compare := func() {
		want, got := make(map[uint64]string), make(map[uint64]string)
		for _, r := range collect(t, s, oncelog.Query{}) {
			if r.ID%2 == 1 {
				want[r.ID] = string(r.Payload)
			}
		}
		for r, err := range s.EventsAt(t.Context(), odd) {
			require.NoError(t, err)
			got[r.ID] = string(r.Payload)
		}
		require.Equal(t, want, got)
	}
	compare()
	trims, err := s.PlanTrims(t.Context(), 10, func(topic string) Keep { return map[string]Keep{"usage": {From: 402}}[topic] })
	require.NoError(t, err)
	apply(t, s, s.Applied().Index+1, entry{trims: trims})
	erasure := erase(t, s, false, 501, 777)
	compare()
	awaitPurged(t, s, erasure)
	compare()
}
