package consensus

import (
	"context"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

// The leader sends part of a snapshot and then stops. How long the follower waits depends on
// whether the leader still sends heartbeats.
func TestASnapshotThatStopsIsGivenUp(t *testing.T) {
	t.Parallel()
	const timeout = 500 * time.Millisecond
	for name, test := range map[string]struct {
		heartbeats  bool
		least, most time.Duration
	}{
		"the leader is silent":        {false, timeout, 2 * timeout},
		"the leader sends heartbeats": {true, transportTimeout, transportTimeout + timeout},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				begin := time.Now()
				source, leader := io.Pipe()
				tr := newTestTransport(t, nil)
				tr.group.config.Timing.Heartbeat = timeout
				tr.silence = func() time.Duration {
					if test.heartbeats {
						return 0
					}
					return time.Since(begin)
				}
				tr.hangUp = func(from raft.ServerID) {
					require.Equal(t, raft.ServerID("the leader"), from)
					require.NoError(t, leader.CloseWithError(io.ErrUnexpectedEOF))
				}
				ctx, end := context.WithCancel(t.Context())
				reader := &snapshotReader{source: source, end: end}
				tr.tasks.start(func() { tr.watchSnapshot(ctx, reader, "the leader") })
				go func() { _, _ = leader.Write([]byte("a part")) }()
				got, err := io.ReadAll(reader)
				require.ErrorIs(t, err, io.ErrUnexpectedEOF)
				require.Equal(t, "a part", string(got))
				require.GreaterOrEqual(t, time.Since(begin), test.least)
				require.Less(t, time.Since(begin), test.most)
				tr.tasks.close()
			})
		})
	}
}

// A node with a slow disk reads the snapshot slowly. This must not look like a silent leader.
func TestASnapshotThatIsReadSlowlyIsNotGivenUp(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tr := newTestTransport(t, nil)
		tr.group.config.Timing.Heartbeat = 500 * time.Millisecond
		tr.silence = func() time.Duration { return time.Hour }
		var hungUp atomic.Bool
		tr.hangUp = func(raft.ServerID) { hungUp.Store(true) }
		ctx, end := context.WithCancel(t.Context())
		reader := &snapshotReader{source: strings.NewReader("slow"), end: end}
		tr.tasks.start(func() { tr.watchSnapshot(ctx, reader, "the leader") })
		for b := make([]byte, 1); ; {
			if _, err := reader.Read(b); err != nil {
				break
			}
			time.Sleep(20 * time.Second)
		}
		tr.tasks.close()
		require.False(t, hungUp.Load())
	})
}
