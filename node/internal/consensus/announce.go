package consensus

import (
	"context"
	"sync"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"

	"github.com/oncelog/oncelog/internal/sleep"
	"github.com/oncelog/oncelog/node/rpc"
)

// quietTime is how long after a commit announceCommits waits for more entries.
const quietTime = 10 * time.Millisecond

// announceCommits tells the followers which entries are committed while this node leads and is
// idle. Raft itself tells them with the next entries or, without new entries, after commitTimeout.
// If commitTimeout were short, an idle leader would send each follower a hundred messages a second.
func (g *Group) announceCommits(ctx context.Context) {
	a := announcer{client: g.config.Client, waiting: make(map[uuid.UUID][]byte)}
	defer a.sending.Wait()
	_, next := g.FSM.Applied()
	for {
		select {
		case <-next:
		case <-ctx.Done():
			return
		}
		if !sleep.For(ctx, quietTime) {
			return
		}
		_, next = g.FSM.Applied() // before the commit index is read, so that no entry is missed
		index := g.CommitIndex()
		// If more entries are on their way, their commit leads to another announcement.
		if term, err := g.Leads(); err == nil && index == g.LastIndex() {
			a.announce(ctx, g.followers(), encodeReadIndex(index, term))
		}
	}
}

// followers returns the other members of Raft's latest configuration.
func (g *Group) followers() []uuid.UUID {
	return g.serversWhere(func(s raft.Server) bool { return string(s.ID) != g.Self.String() })
}

// announcer sends each member one commit index at a time, so a member that hangs or is far away holds up no other.
type announcer struct {
	client  *rpc.Client
	sending sync.WaitGroup
	// mu guards waiting, which has a key for each member with a request in progress. Its value is the next
	// announcement, or nil.
	mu      sync.Mutex
	waiting map[uuid.UUID][]byte
}

// announce doesn't wait. If a message is lost, the member learns the index from Raft.
func (a *announcer) announce(ctx context.Context, members []uuid.UUID, commit []byte) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, id := range members {
		if _, isBusy := a.waiting[id]; !isBusy {
			a.sending.Go(func() { a.send(ctx, id) })
		}
		a.waiting[id] = commit
	}
}

// send sends a member its announcements, until none is waiting.
func (a *announcer) send(ctx context.Context, id uuid.UUID) {
	for commit := a.take(id); commit != nil; commit = a.take(id) {
		ctx, cancel := context.WithTimeout(ctx, RoundTimeout)
		_, _ = a.client.Post(ctx, id, rpc.MethodCommit, commit)
		cancel()
	}
}

// take returns a member's next announcement. If it returns nil, the member no longer counts as busy.
func (a *announcer) take(id uuid.UUID) []byte {
	a.mu.Lock()
	defer a.mu.Unlock()
	commit := a.waiting[id]
	a.waiting[id] = nil
	if commit == nil {
		delete(a.waiting, id)
	}
	return commit
}
