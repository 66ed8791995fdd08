package fieldindex

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view/viewtest"
)

// Such a build may have loaded a file just before the purge dropped it.
func TestABuildThatBeginsDuringAPurgeIsDiscarded(t *testing.T) {
	t.Parallel()
	onAccess := func() {}
	fs := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(errorfs.Op) error {
		onAccess()
		return nil
	}))
	s := viewtest.New(t)
	s.AddBlock(&oncelog.Event{Topic: "call", EventID: "1", Source: "test", Payload: []byte(`{"customer":7}`)})
	indexer, err := New(s, nil, Config{Fields: []string{"customer"}, FS: fs, Dir: "index", FileIDs: 256})
	require.NoError(t, err)
	x, err := indexer.Open(s.Horizon(), s.LastID())
	require.NoError(t, err)
	b := &builder{Header: Header{First: 1, Last: 1, Live: s.Horizon().LiveHash(1, 1)}}
	require.NoError(t, x.save(b))

	onAccess = func() { b.cleanings = x.cleanings.Load() }
	s.Erase(view.ErasedEvent{ID: 1})
	require.NoError(t, x.Purge())
	onAccess = func() {}
	require.ErrorIs(t, x.save(b), view.ErrOvertaken)
}
