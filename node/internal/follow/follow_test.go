package follow

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

// fakeNode is a node whose newest event is last.
type fakeNode struct {
	last uint64

	mu      sync.Mutex
	leader  raft.ServerID
	contact time.Time
}

func (n *fakeNode) LeaderWithID() (raft.ServerAddress, raft.ServerID) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return "", n.leader
}

func (n *fakeNode) LastContact() time.Time {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.contact
}

// hear sets the leader, or "" if the node no longer has one.
func (n *fakeNode) hear(leader raft.ServerID) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.leader, n.contact = leader, time.Now()
}

func (n *fakeNode) Await(ctx context.Context, _ []string, after uint64) (uint64, bool) {
	if n.last <= after {
		<-ctx.Done()
	}
	return n.last, n.last > after
}

func TestAwaitEndsWithoutALeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := &fakeNode{last: 3, leader: "n1"}
		w := &Waiter{Store: n, Raft: n}
		begin := time.Now()
		time.AfterFunc(10*time.Second, func() { n.hear("") })
		time.AfterFunc(20*time.Second, func() { n.hear("n2") })
		time.AfterFunc(100*time.Second, func() { n.hear("") })
		day, cancel := context.WithTimeout(t.Context(), 24*time.Hour)
		defer cancel()
		_, err := w.Await(day, oncelog.Query{}, 3)
		require.ErrorIs(t, err, oncelog.ErrUnavailable)
		require.Equal(t, 115*time.Second, time.Since(begin))

		last, err := w.Await(day, oncelog.Query{}, 2)
		require.NoError(t, err, "what the node has is read")
		require.Equal(t, uint64(3), last)

		n.hear("n1")
		second, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		last, err = w.Await(second, oncelog.Query{}, 3)
		require.NoError(t, err)
		require.Equal(t, uint64(3), last)
	})
}
