package consensus

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/internal/transfer"
	"github.com/oncelog/oncelog/node/transport"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// copyPause is the pause after a failure to create a copy of the store. Raft itself would retry, and log
// the error, with every new entry.
const copyPause = 500 * time.Millisecond

// copies is the snapshot store that Raft uses.
type copies struct{ *raftfsm.Snapshots }

// Open implements raft.SnapshotStore.
func (c copies) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, content, err := c.Snapshots.Open(id)
	if err != nil {
		time.Sleep(copyPause)
	}
	return meta, content, err
}

// InstallSnapshot implements raft.Transport.
func (t *raftTransport) InstallSnapshot(
	id raft.ServerID, to raft.ServerAddress,
	request *raft.InstallSnapshotRequest, response *raft.InstallSnapshotResponse, data io.Reader,
) error {
	err := t.sendCopy(id, to, request, response, data)
	if err == nil {
		// A copy counts like acknowledged entries: a follower that returns with less has lost data.
		if follower, err := uuid.Parse(string(id)); err == nil && response.Success {
			t.group.MatchIndexes.Note(follower, store.RaftPosition{Term: request.LastLogTerm, Index: request.LastLogIndex})
			t.group.copied.Store(follower, request.LastLogIndex)
			t.group.lastCopy.Store(new(time.Now()))
		}
		return nil
	}
	if sent, ok := data.(*raftfsm.SentCopy); ok {
		// If this node's own files are corrupted, it would otherwise send the same copy forever.
		sent.Failed(err)
		// An open copy would keep old files and entries for as long as the follower is away. Raft closes it
		// again, and gets the same result.
		_ = sent.Close()
	}
	// Raft opens a new copy after the error.
	t.awaitReturn(id, request.Term)
	return err
}

// sendCopy sends the files ahead, and then a snapshot without them. Raft would start over after each interruption,
// and the follower couldn't vote until it had verified everything.
func (t *raftTransport) sendCopy(
	id raft.ServerID, to raft.ServerAddress,
	request *raft.InstallSnapshotRequest, response *raft.InstallSnapshotResponse, data io.Reader,
) error {
	g := t.group
	sent, isCopy := data.(*raftfsm.SentCopy)
	follower, err := uuid.Parse(string(id))
	if err != nil || !isCopy || g.config.Copies == nil {
		return t.NetworkTransport.InstallSnapshot(id, to, request, response, data)
	}
	ctx, cancel := g.whileReplicating(id, request.Term)
	defer cancel()
	sender := transfer.Sender{
		Store: g.Store, Checkpoint: sent.Checkpoint(), Term: request.Term,
		Dial:    func(ctx context.Context) (net.Conn, error) { return g.config.Dial(ctx, follower, transport.KindCopy) },
		Install: t.installer(id, to, *request, response),
		Logger:  g.Logger.With("to", transport.NameIn(to)),
	}
	err = sender.Send(ctx)
	switch {
	case errors.Is(err, transfer.ErrUnreadable):
		sent.Checkpoint().Verify(ctx)
	case errors.Is(err, transfer.ErrNoSpace):
		_ = sent.Close() // room may take days, and the checkpoint keeps erasures pending
		sender.AwaitSpace(ctx)
	}
	return err
}

// maxRejections is how often a follower's Raft may reject a verified copy. Once can mean that the follower has just
// restarted, and must verify it again.
const maxRejections = 3

// installer returns [transfer.Sender.Install].
func (t *raftTransport) installer(
	id raft.ServerID, to raft.ServerAddress, request raft.InstallSnapshotRequest, response *raft.InstallSnapshotResponse,
) func() error {
	request.Size = int64(len(raftfsm.SentAhead))
	rejections := 0
	return func() error {
		*response = raft.InstallSnapshotResponse{}
		err := t.NetworkTransport.InstallSnapshot(id, to, &request, response, strings.NewReader(raftfsm.SentAhead))
		if err == nil || response.Term == 0 { // without a term, no response has arrived
			return err
		}
		rejections++
		if rejections < maxRejections {
			return err
		}
		return fmt.Errorf("%w: %w", transfer.ErrRejected, err)
	}
}

// whileReplicating returns a context that ends once replicatesTo is false, which includes a stop of this node.
func (g *Group) whileReplicating(id raft.ServerID, term uint64) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(context.Background())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for ctx.Err() == nil && g.replicatesTo(id, term) {
			time.Sleep(returnPoll)
		}
		cancel(errors.New("this node no longer leads the follower"))
	}()
	return ctx, func() {
		cancel(nil)
		<-ended
	}
}

// receiveCopies receives the copies that leaders send ahead, until ctx ends.
func (g *Group) receiveCopies(ctx context.Context) {
	if g.config.Copies == nil {
		return
	}
	g.receiver.Store = g.Store
	g.receiver.Term = g.CurrentTerm
	g.receiver.Fail = g.Fail
	g.receiver.Logger = g.Logger
	// For any other position, either skipSnapshot or the state machine responds without the files.
	g.receiver.Needs = func(at store.RaftPosition) bool {
		inLog, err := g.Log.Contains(at.Index, at.Term)
		return !inLog && err == nil && at.Index > g.Store.Applied().Index
	}
	g.receiver.Run(ctx, g.config.Copies)
}

// CopyStatus describes the copy of the store that this node is getting, or returns nil.
func (g *Group) CopyStatus() *oncelog.CopyStatus { return g.receiver.Status() }

// CopiedTo returns the log index of the last copy that a follower has installed from this node, or 0.
func (g *Group) CopiedTo(follower uuid.UUID) uint64 {
	value, _ := g.copied.Load(follower)
	index, _ := value.(uint64)
	return index
}

// LastCopy returns when a follower last installed a copy from this node, or the zero time.
func (g *Group) LastCopy() time.Time {
	if at := g.lastCopy.Load(); at != nil {
		return *at
	}
	return time.Time{}
}

// HasInstalledWithin reports whether this node has installed a copy of the store in the last d.
func (g *Group) HasInstalledWithin(d time.Duration) bool {
	at := g.installed.Load()
	return at != nil && time.Since(*at) < d
}
