//go:build long

package node

import (
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

func TestTheLeaderDiesAtEachStageOfACopy(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for stage, isReached := range map[string]func(errorfs.Op) bool{
		"offer":        func(errorfs.Op) bool { return true },
		"files":        func(op errorfs.Op) bool { return op.Kind == errorfs.OpCreate && !isTable(op) },
		"verification": func(op errorfs.Op) bool { return op.Kind == errorfs.OpOpen && isTable(op) },
		"swap": func(op errorfs.Op) bool {
			return op.Kind == errorfs.OpRename && strings.HasPrefix(filepath.Base(op.Path), "incoming-")
		},
	} {
		t.Run(stage, func(t *testing.T) {
			t.Parallel()
			inBubble(t, func(t *testing.T) {
				c := needCopy(t, time.Hour)
				var reached atomic.Bool
				released := make(chan struct{})
				release := sync.OnceFunc(func() { close(released) })
				defer release()
				c.begin(func(op errorfs.Op) error {
					if isReached(op) {
						reached.Store(true)
						<-released
					}
					return nil
				})
				testenv.Eventually(t, reached.Load, time.Minute, time.Millisecond, "the stage")
				c.erase()
				leader, others := leaderOf(t, c.present)
				began := time.Now()
				require.NoError(t, leader.Crash())
				if stage == "swap" { // the only stage that Raft waits for
					release()
				}
				leads := func() bool { return others[0].group.State() == raft.Leader }
				testenv.Eventually(t, leads, time.Minute, time.Millisecond, "an election during the stage")
				require.Less(t, time.Since(began), leader.config.Timing.Election)
				release()
				awaitReady(t, c.away.Node)
				leader.restart()
				c.requirePurged()
			})
		})
	}
}
