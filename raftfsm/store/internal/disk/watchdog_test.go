package disk

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/require"
)

func TestTheWatchdogOnlyCountsWaitsForTheDisk(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		// For a minute, calls of one kind take turns with work.
		kind       errorfs.OpKind
		call, work time.Duration
		hangs      bool
	}{
		"only work":        {errorfs.OpFileSync, 0, time.Minute, false},
		"many quick reads": {errorfs.OpFileReadAt, 30 * time.Millisecond, 0, false},
		"some slow syncs":  {errorfs.OpFileSync, 9 * time.Second, 5 * time.Second, false},
		"a crawling disk":  {errorfs.OpFileSync, 2 * time.Second, 0, true},
		"a hung sync":      {errorfs.OpFileSync, 11 * time.Second, time.Minute, true},
		"a hung read":      {errorfs.OpFileReadAt, 11 * time.Second, time.Minute, true},
		"a hung write":     {errorfs.OpFileWrite, 11 * time.Second, time.Minute, true},
		"a hung directory": {errorfs.OpCreate, 11 * time.Second, time.Minute, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				fs := NewWatchedFS(errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
					if op.Kind == test.kind {
						time.Sleep(test.call)
					}
					return nil
				})))
				var hung atomic.Bool
				defer fs.Watch(10*time.Second, func() { hung.Store(true) })()
				for begin := time.Now(); time.Since(begin) < time.Minute; time.Sleep(test.work) {
					f, err := fs.Create("file", vfs.WriteCategoryUnspecified)
					require.NoError(t, err)
					_, _ = f.Write([]byte{1})
					_, _ = f.ReadAt([]byte{0}, 0)
					require.NoError(t, f.Sync())
					require.NoError(t, f.Close())
				}
				require.Equal(t, test.hangs, hung.Load())
			})
		})
	}
}
