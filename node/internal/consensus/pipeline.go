package consensus

import (
	"context"
	"sync/atomic"

	"github.com/hashicorp/raft"
	"golang.org/x/sync/semaphore"

	"github.com/oncelog/oncelog/raftfsm"
)

const (
	// pipelinedRequests and pipelinedBytes limit the entries on their way to a distant follower.
	pipelinedRequests = 64
	pipelinedBytes    = 8 << 20
)

// pipeline sends a distant follower the next entries before it has responded to the last ones. It
// fixes these problems of Raft's own pipeline, which it wraps:
//
//   - Raft would commit entries that aren't on this node's own disk yet (acknowledged).
//   - Raft sends at most maxAppendEntries at a time. The rest waits for new ones, or for
//     commitTimeout.
//   - After a rejected request, Raft no longer receives responses, and could wait forever for the
//     space to send another one (hashicorp/raft#612). Here, that ends the pipeline.
//   - After the end of a pipeline, the entries in it would wait in the same way (resend).
//
// This relies on internals of Raft that its API doesn't promise. Each has a test in
// assumptions_test.go, and the functions are in Raft's replication.go unless noted:
//
//   - Raft reads a request again after sending it, and continues after the last entry that it
//     finds there (pipelineSend, and replicateTo without a pipeline).
//   - Raft takes the entries that a follower has from the request in the response's future, and
//     accepts more futures than it has sent requests (pipelineDecode).
//   - Raft closes the pipeline after a response without success. When the next entry arrives, it
//     sends all unconfirmed entries again (pipelineReplicate, replicate).
//   - Raft enters a new leader's term before it replaces any entries (appendEntries in raft.go).
type pipeline struct {
	raft.AppendPipeline
	transport *raftTransport
	follower  raft.ServerID
	responses chan raft.AppendFuture
	// budget is what is left of pipelinedBytes.
	budget *semaphore.Weighted
	// unconfirmed is the number of requests that Raft doesn't know to be accepted yet.
	unconfirmed atomic.Int64
	// open ends with the pipeline.
	open context.Context
	end  context.CancelFunc
}

// AppendEntriesPipeline implements raft.Transport. Raft calls it whenever a follower has all
// entries.
func (t *raftTransport) AppendEntriesPipeline(id raft.ServerID, to raft.ServerAddress) (raft.AppendPipeline, error) {
	if !t.distances.far(id) {
		return nil, raft.ErrPipelineReplicationNotSupported // the only error that Raft doesn't log
	}
	inner, err := t.NetworkTransport.AppendEntriesPipeline(id, to)
	if err != nil {
		return nil, err
	}
	p := &pipeline{
		AppendPipeline: inner, transport: t, follower: id,
		responses: make(chan raft.AppendFuture), budget: semaphore.NewWeighted(pipelinedBytes),
	}
	p.open, p.end = context.WithCancel(context.Background())
	go p.receive()
	return p, nil
}

// AppendEntries implements raft.AppendPipeline. It also sends the entries that Raft has left out,
// and ends request with them, so that Raft continues there.
func (p *pipeline) AppendEntries(
	request *raft.AppendEntriesRequest, _ *raft.AppendEntriesResponse,
) (future raft.AppendFuture, err error) {
	// The end is fixed now, or a busy leader might never return to Raft.
	end := p.transport.group.LastIndex()
	for part := *request; ; {
		sent := part // the future keeps a pointer to the request, so each part needs its own
		// Count the part before waiting, so that Close resends it even if it never leaves.
		p.unconfirmed.Add(1)
		if err := p.budget.Acquire(p.open, size(&sent)); err != nil {
			return nil, raft.ErrPipelineShutdown
		}
		if future, err = p.AppendPipeline.AppendEntries(&sent, new(raft.AppendEntriesResponse)); err != nil {
			return nil, err
		}
		if n := len(sent.Entries); n == 0 || sent.Entries[n-1].Index >= end {
			return future, nil
		}
		if part, err = p.transport.group.following(sent); err != nil {
			return nil, err
		}
		// Raft only looks at the last entry, to find out where its next request begins.
		request.Entries = part.Entries
	}
}

// size returns how much of pipelinedBytes a request takes.
func size(request *raft.AppendEntriesRequest) (n int64) {
	for _, entry := range request.Entries {
		n += int64(len(entry.Data))
	}
	// A larger request could never acquire its room. This way, it travels alone.
	return min(n, pipelinedBytes)
}

// Consumer implements raft.AppendPipeline.
func (p *pipeline) Consumer() <-chan raft.AppendFuture { return p.responses }

// acknowledge passes a response to the transport, unless its request has failed.
func (p *pipeline) acknowledge(f raft.AppendFuture) error {
	if err := f.Error(); err != nil {
		return err
	}
	return p.transport.acknowledged(p.follower, f.Request(), f.Response())
}

// receive passes on the responses, until the follower rejects a request or comes nearer.
func (p *pipeline) receive() {
	for {
		select {
		case f := <-p.AppendPipeline.Consumer():
			p.budget.Release(size(f.Request()))
			response := f.Response()
			// Raft only looks at the response, not at the future's error.
			if err := p.acknowledge(f); err != nil {
				response.Success = false
			}
			// Raft ends the pipeline after a response without success. That's why a follower
			// that is no longer distant seems to reject the request, and receives it again.
			response.Success = response.Success && p.transport.distances.far(p.follower)
			if response.Success {
				p.unconfirmed.Add(-1)
			}
			select {
			case p.responses <- f:
			case <-p.open.Done():
			}
			if !response.Success {
				// Raft receives no more responses, but may be blocked in AppendEntries. Release it.
				p.end()
				_ = p.AppendPipeline.Close()
				return
			}
		case <-p.open.Done():
			return
		}
	}
}

// Close implements raft.AppendPipeline. Raft calls it when it has stopped sending.
func (p *pipeline) Close() error {
	p.end()
	if p.unconfirmed.Load() > 0 {
		p.transport.group.resend()
	}
	return p.AppendPipeline.Close()
}

// resend makes Raft send all entries that a follower doesn't have yet. Raft has no call for that,
// and only a new entry wakes its replication before commitTimeout. So resend proposes the command
// that opens a term, which is harmless to repeat.
func (g *Group) resend() {
	// If the proposal fails, another node leads and sends the entries.
	g.background.start(func() { _, _ = g.Propose(raftfsm.EncodeOpen(g.config.Cluster())) })
}

// following returns the request with the next entries after a request, or an error if this node no
// longer leads in its term.
func (g *Group) following(r raft.AppendEntriesRequest) (raft.AppendEntriesRequest, error) {
	last := r.Entries[len(r.Entries)-1]
	r.PrevLogEntry = last.Index
	r.PrevLogTerm = last.Term
	r.LeaderCommitIndex = g.CommitIndex()
	r.Entries = nil
	for i := last.Index + 1; i <= min(last.Index+maxAppendEntries, g.LastIndex()); i++ {
		entry := new(raft.Log)
		if err := g.recent.GetLog(i, entry); err != nil {
			return r, err
		}
		r.Entries = append(r.Entries, entry)
	}
	// The next leader's entries may have replaced these. Raft enters its term before that, so this
	// check must come after the reads.
	if g.CurrentTerm() != r.Term {
		return r, raft.ErrPipelineShutdown
	}
	return r, nil
}
