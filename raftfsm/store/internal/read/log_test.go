package read

import (
	"log/slog"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/store/internal/fieldindex"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view/viewtest"
)

// openLog returns an empty store and its reader, with an index of some fields.
func openLog(t *testing.T, fields ...string) (*viewtest.Store, *Log) {
	s := viewtest.New(t)
	l, indexer, err := NewLog(s, fieldindex.Config{
		Fields: fields, FS: vfs.NewMem(), Dir: "index", FileIDs: 256, Logger: slog.New(slog.DiscardHandler),
	})
	require.NoError(t, err)
	index, err := indexer.Open(s.Horizon(), 0)
	require.NoError(t, err)
	indexer.SetLive(index)
	return s, l
}

func event(topic, id, payload string) *oncelog.Event {
	return &oncelog.Event{Topic: topic, EventID: id, Source: "test", Timestamp: time.Unix(1, 0), Payload: []byte(payload)}
}

// collect returns the ids of all events that a query selects.
func collect(t *testing.T, l *Log, q oncelog.Query) (ids []uint64) {
	for r, err := range l.PacedEvents(t.Context(), q, view.Unpaced) {
		require.NoError(t, err)
		ids = append(ids, r.ID)
	}
	return ids
}

func newReader(t *testing.T, l *Log) *view.Reader {
	db, err := l.store.Borrow()
	require.NoError(t, err)
	t.Cleanup(l.store.Return)
	return &view.Reader{DB: db}
}

// A misspelled field is searched for in every round, and listing the tables takes longer as the store grows.
func TestTheSearchForAbsentFieldsListsNoTables(t *testing.T) {
	t.Parallel()
	s, l := openLog(t, "misspelled")
	s.AddBlock(event("call", "1", `{"customer":7}`))
	require.NoError(t, l.indexer.SearchAbsent(t.Context(), view.Unpaced))
	require.Equal(t, []string{"misspelled"}, l.indexer.AbsentAmong([]string{"misspelled"}))
	require.Zero(t, s.TableLists)

	require.NoError(t, l.indexer.Live().Update(t.Context(), view.Unpaced))
	require.Positive(t, s.TableLists, "building the index bypasses the cache")
}
