package node

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testlog"
	"github.com/oncelog/oncelog/node/internal/ingest"
	"github.com/oncelog/oncelog/node/internal/membership"
)

// A node whose disk is nearly full accepts no events, isn't ready, and hands over leadership. It
// still serves reads. Once the disk has space again, it works as before.
func TestADiskThatIsNearlyFull(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		free := map[string]*atomic.Uint64{}
		nodes := startCluster(t, func(c *Config) {
			room := new(atomic.Uint64)
			room.Store(1 << 40)
			free[c.Name] = room
			c.DiskReserve = 1000
			c.RequestTimeout = time.Minute
			c.free = func() (uint64, error) { return room.Load(), nil }
		})
		leader, others := leaderOf(t, nodes)
		room := func(bytes uint64) {
			free[leader.c.Name].Store(bytes)
			leader.disk.Check(t.Context())
		}
		publish := func(n *restartable, id string) error {
			_, err := n.publish(t.Context(), []oncelog.Event{someEvent(id)})
			return err
		}
		room(1000)
		require.NoError(t, publish(leader, "before"))

		room(999)
		require.Eventually(t, func() bool {
			id, known, _ := others[0].group.Leader()
			return known && id.String() != leader.ID()
		}, time.Minute, 10*time.Millisecond, "a node with room leads")
		require.ErrorIs(t, publish(leader, "here"), oncelog.ErrDiskFull)
		require.ErrorIs(t, leader.enqueue([]oncelog.Event{someEvent("here")}), oncelog.ErrDiskFull)
		require.ErrorIs(t, leader.Ready(t.Context()), oncelog.ErrDiskFull)
		require.NoError(t, publish(others[0], "there"), "the others serve")
		stats, err := leader.service().Stats(t.Context(), oncelog.Linearizable)
		require.NoError(t, err, "reads go on")
		require.EqualValues(t, 2, stats.Unique)

		room(1249)
		require.ErrorIs(t, publish(leader, "not yet"), oncelog.ErrDiskFull, "a little room is not enough")
		room(1250)
		require.NoError(t, publish(leader, "again"))
		awaitReady(t, leader.Node)
	})
}

// If no node has disk space, an event that is already queued waits until its time is up. The error
// then reports that the disk is full.
func TestADiskThatIsNearlyFullEverywhere(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		low := make(map[string]*atomic.Bool)
		nodes := startCluster(t, func(c *Config) {
			own := new(atomic.Bool)
			low[c.Name] = own
			c.free = func() (uint64, error) {
				if own.Load() {
					return 0, nil
				}
				return 1 << 40, nil
			}
		})
		leader, others := leaderOf(t, nodes)
		// The leader comes last, because it also checks on its own, and would hand leadership to a node
		// that still has space.
		all := []*restartable{others[0], others[1], leader}
		look := func(isLow bool) {
			for _, n := range all {
				low[n.config.Name].Store(isLow)
				n.disk.Check(t.Context())
			}
		}
		look(true)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		require.Eventually(t, func() bool {
			view, err := others[0].service().Cluster(ctx)
			return err == nil && strings.HasSuffix(view.Health.Text, "the disks are nearly full, nothing can be stored.")
		}, time.Minute, 10*time.Millisecond, "whoever looks is told")
		_, err := others[0].tokens.Put(ctx, 1, []byte(`{"hash":"`+strings.Repeat("A", 43)+`="}`))
		require.NoError(t, err)
		_, err = others[0].tokens.Remove(ctx, 1)
		require.NoError(t, err, "a token can be revoked")
		// These events skip the check, as if they had arrived just before the disks filled up.
		pieces := func(deadline time.Time) []*ingest.Piece {
			return ingest.Split([]oncelog.Event{someEvent("late")}, deadline)
		}
		late := make(chan error, len(all))
		for _, n := range all {
			go func() {
				queued := pieces(time.Now().Add(1500 * time.Millisecond)) // enough for a few attempts
				assert.NoError(t, n.proposer.Reserve(queued))
				_, err := n.proposer.Send(t.Context(), queued)
				late <- err
			}()
		}
		for range all {
			err := <-late
			require.ErrorIs(t, err, oncelog.ErrDiskFull)
			require.NotErrorIs(t, err, oncelog.ErrOutcomeUnknown, "it is certainly not stored")
		}
		id, _, _ := leader.group.Leader()
		require.Equal(t, leader.ID(), id.String(), "nobody else could lead better")
		patient := pieces(time.Now().Add(time.Minute))
		require.NoError(t, others[0].proposer.Reserve(patient))
		go func() {
			_, err := others[0].proposer.Send(t.Context(), patient)
			late <- err
		}()
		look(false)
		require.NoError(t, <-late, "with room, it is stored")
	})
}

func TestFreeSpaceIsUnknown(t *testing.T) {
	t.Parallel()
	d := &membership.DiskGuard{Reserve: 1, Free: func() (uint64, error) { return 0, errors.New("no such call") }, Logger: testlog.New(t)}
	d.Check(context.Background())
	require.NoError(t, d.Err(), "a node does not stop taking events for what it does not know")
}
