package export

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

func (b *fakeBucket) Download(_ context.Context, dir string, names ...string) (err error) {
	for _, name := range names {
		err = errors.Join(err, os.WriteFile(filepath.Join(dir, name), []byte(b.bucket[name]), 0o600))
	}
	return err
}

// publishedLog is a log that accepts events. It calls after when it has stored one.
type publishedLog struct {
	*fakeLog
	after func() error
}

func (l publishedLog) PublishBatch(_ context.Context, events []oncelog.Event) (receipts []oncelog.Receipt, _ error) {
	for _, e := range events {
		id := uint64(len(l.records) + 1)
		l.records = append(l.records, oncelog.Record{ID: id, Event: e})
		receipts = append(receipts, oncelog.Receipt{Key: e.Key(), ID: id})
		if l.after != nil {
			if err := l.after(); err != nil {
				return nil, err
			}
		}
	}
	return receipts, nil
}

// allExported returns a log whose events are all in a bucket, two in each file.
func allExported(t *testing.T, topics string) (*fakeLog, Options, *fakeBucket) {
	log := newLog(topics)
	o, b := toBucket(JSONLines{})
	o.Selection = Selection{}
	exported(t, log, b.disk, o)
	return log, o, b
}

func replay(t *testing.T, log *fakeLog, b *fakeBucket, after func() error) error {
	r := Replay{
		Log: publishedLog{log, after}, From: b, Dir: t.TempDir(),
		OnProgress: func(string, int, int) {}, OnWarning: func(string) {},
	}
	_, err := r.Run(t.Context())
	return err
}

func TestAReplayThatIsInterruptedAfterEachEvent(t *testing.T) {
	t.Parallel()
	log, o, b := allExported(t, "abababa")
	original := slices.Clone(log.records)
	log.restore(1)
	o.Replayed = true
	for range 6 {
		require.ErrorContains(t, refused(t, log, b.disk, o), "doesn't have the last event")
		require.ErrorIs(t, replay(t, log, b, func() error { return oncelog.ErrOutcomeUnknown }), oncelog.ErrOutcomeUnknown)
	}
	require.NoError(t, replay(t, log, b, nil))
	for i := range original {
		require.Equal(t, original[i].Event, log.records[i].Event)
	}
	log.publish("a")
	exported(t, log, b.disk, o)
	require.Equal(t, []uint64{1, 2, 3, 4, 5, 6, 7, 8}, b.all(t))
}

func TestAReplayOfALargeFile(t *testing.T) {
	t.Parallel()
	log, o, b := allExported(t, "a")
	log.publish(strings.Repeat("a", 2500))
	o.FileSize = 1 << 20
	exported(t, log, b.disk, o)
	log.restore(2)
	b.bucket[jsonName(1)] = "the backup has this event, so its file isn't read"
	require.NoError(t, replay(t, log, b, nil))
	require.Len(t, log.records, 2501)
	require.Equal(t, "2501", log.records[2500].EventID)
}

func TestAReplayNoticesAnotherPublisher(t *testing.T) {
	t.Parallel()
	log, o, b := allExported(t, "aaaa")
	log.restore(1)
	require.ErrorContains(t, replay(t, log, b, func() error { log.publish("b"); return nil }), "something else has published")
	require.ErrorIs(t, replay(t, log, b, nil), errDiffers)
	o.Replayed = true
	require.ErrorContains(t, refused(t, log, b.disk, o), "doesn't have the last event")
}

func TestAReplayRejectsFilesThatDontFit(t *testing.T) {
	t.Parallel()
	for message, spoil := range map[string]func(bucket){
		"both cover position 4":       func(b bucket) { b[jsonName(4)] = b[jsonName(5)] },
		"don't fit its name":          func(b bucket) { b[jsonName(5)] = b[jsonName(3)] },
		"05.jsonl.gz is cut off":      func(b bucket) { b[jsonName(5)] = "" },
		"position 2: the file before": func(b bucket) { delete(b, jsonName(1)) },
		"no exported files":           func(b bucket) { clear(b) },
	} {
		log, _, b := allExported(t, "aaaaaa")
		log.restore(1)
		spoil(b.bucket)
		require.ErrorContains(t, replay(t, log, b, nil), message)
		require.Len(t, log.records, 1)
	}
}

func TestAnExportOfAllEventsNoticesAnOldState(t *testing.T) {
	t.Parallel()
	log, o, b := allExported(t, "aa")
	older := b.disk.contents(t)
	log.publish("aaaa")
	exported(t, log, b.disk, o)
	b.disk = newDisk().write(t, older)
	for _, expired := range []uint64{0, 1, 3} {
		delete(b.bucket, jsonName(expired))
		require.ErrorContains(t, refused(t, log, b.disk, o), "run once with --resume")
	}
}
