package export

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/client"
)

func TestResumingAfterTheLastEventsKeyHasExpired(t *testing.T) {
	inBothFormats(t, func(t *testing.T, f Format) {
		log, d, o := newLog("aa"), newDisk(), resuming(topicA(f))
		_, err := run(t.Context(), log, d, topicA(f))
		require.NoError(t, err)
		require.NoError(t, d.Remove(stateName))
		timestamp := log.records[1].Timestamp

		unrelated := newLog("bbb")
		unrelated.removed["b"] = 2
		unrelated.keyHorizon = timestamp.Add(-time.Second)
		require.ErrorContains(t, refused(t, unrelated, d, o), "doesn't have the last event", "it would still have the key")

		log.publish("a")
		log.removed["a"] = 2
		log.keyHorizon = timestamp
		require.Equal(t, map[string][]uint64{nameIn(f, 1): {1, 2}, nameIn(f, 3): {3}}, exported(t, log, d, o))
	})
}

// rememberingLog is a log whose first event has the key of each event that is published.
type rememberingLog struct {
	*fakeLog
	conflicts bool
}

func (l rememberingLog) PublishBatch(_ context.Context, events []oncelog.Event) (receipts []oncelog.Receipt, _ error) {
	for _, e := range events {
		receipts = append(receipts, oncelog.Receipt{Key: e.Key(), ID: 1, Status: oncelog.Duplicate, Conflict: l.conflicts})
	}
	if l.conflicts {
		return receipts, &client.BatchError{Receipts: receipts}
	}
	return receipts, nil
}

func TestAReplayExplainsAKeyThatWasUsedAgain(t *testing.T) {
	t.Parallel()
	for _, conflicts := range []bool{false, true} {
		log, _, b := allExported(t, "aa")
		log.restore(1)
		r := Replay{
			Log: rememberingLog{log, conflicts}, From: b, Dir: t.TempDir(),
			OnProgress: func(string, int, int) {}, OnWarning: func(string) {},
		}
		_, err := r.Run(t.Context())
		require.ErrorContains(t, err, "position 1 has its key")
		require.ErrorContains(t, err, "--skip 2")
	}
}
