package store

import (
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/consumer"
	"github.com/oncelog/oncelog/raftfsm/internal/version"
)

func TestVerifyFindsAMissingOrExtraPostponedEvent(t *testing.T) {
	t.Parallel()
	shelved := func(id uint64) *consumer.Shelved {
		return &consumer.Shelved{Postponed: consumer.Postponed{Place: consumer.Place{Until: 9, ID: id}, Attempts: 1}, Reason: "down"}
	}
	s := storeToVerify(t, vfs.NewMem(), 3)
	moves := []consumer.Move{{Consumer: "c", Add: shelved(1)}, {Consumer: "c", Add: shelved(2)}, {Consumer: "d", Add: shelved(3)}}
	next := RaftPosition{Index: s.Applied().Index + 1, Term: 1}
	require.NoError(t, s.Write(next, []Step{{Version: version.Latest, Moves: moves}}, func() map[string][]byte { return nil }))
	requireVerified(t, s)

	db := s.gen.db
	for _, e := range shelfEntries("c", shelved(2)) {
		require.NoError(t, db.Delete(e[0], pebble.NoSync))
		require.ErrorContains(t, verifyCheckpoint(t, s, false), "postponed events of the consumer c")
		require.NoError(t, db.Set(e[0], e[1], pebble.NoSync))
	}
	for _, e := range append(shelfEntries("c", shelved(3)), shelfEntries("unknown", shelved(3))...) {
		require.NoError(t, db.Set(e[0], e[1], pebble.NoSync))
		require.ErrorIs(t, verifyCheckpoint(t, s, false), oncelog.ErrCorrupt)
		require.NoError(t, db.Delete(e[0], pebble.NoSync))
	}
	requireVerified(t, s)

	// Only the digest knows that there was a shelf at all.
	for _, e := range append(shelfEntries("d", shelved(3)), [2][]byte{shelfKey(kindPostponed, "d")}) {
		require.NoError(t, db.Delete(e[0], pebble.NoSync))
	}
	require.ErrorIs(t, verifyCheckpoint(t, s, false), oncelog.ErrCorrupt)
}
