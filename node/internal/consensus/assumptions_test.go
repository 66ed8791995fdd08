package consensus

import (
	"errors"
	"os"
	"regexp"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

// These tests run hashicorp/raft without this package's transport. If one of them fails after an
// upgrade, see the assumptions in README.md.

func TestTheAssumptionsWereCheckedForThisVersionOfRaft(t *testing.T) {
	t.Parallel()
	module, err := os.ReadFile("../../../go.mod")
	require.NoError(t, err)
	version := regexp.MustCompile(`github\.com/hashicorp/raft (v\S+)`).FindSubmatch(module)
	require.NotNil(t, version)
	readme, err := os.ReadFile("README.md")
	require.NoError(t, err)
	checked := regexp.MustCompile(`from the source of (v\S+),`).FindSubmatch(readme)
	require.NotNil(t, checked)
	require.Equal(t, string(checked[1]), string(version[1]),
		"check the assumptions in README.md against the new version, and then name it there")
}

func TestRaftContinuesAfterTheEntriesThatWereAddedToItsRequest(t *testing.T) {
	t.Parallel()
	for name, pipelined := range map[string]bool{"in a pipeline": true, "without a pipeline": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				r := newBareRaft(t, pipelined)
				r.propose(1)
				r.propose(3 * maxAppendEntries) // these pile up while Raft is sending the first entry
				r.receive(nil)
				var last uint64
				r.receive(func(request *raft.AppendEntriesRequest) {
					require.Len(t, request.Entries, maxAppendEntries)
					last = request.Entries[maxAppendEntries-1].Index + 1
					added := new(raft.Log)
					require.NoError(t, r.log.GetLog(last, added))
					if pipelined {
						request.Entries = nil // a pipeline leaves only its last part in the request
					}
					request.Entries = append(request.Entries, added)
				})
				r.propose(1)
				require.Equal(t, last, r.receive(nil).PrevLogEntry)
			})
		})
	}
}

func TestRaftCommitsTheEntriesInTheFutureOfAResponse(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newBareRaft(t, true)
		r.propose(1)
		r.propose(3)
		r.respond(r.receive(nil), true)
		whole := r.receive(nil)
		require.Len(t, whole.Entries, 3)
		for i, entry := range whole.Entries {
			part := *whole
			part.Entries = whole.Entries[i : i+1]
			r.respond(&part, true)
			require.Equal(t, entry.Index, r.CommitIndex())
		}
	})
}

func TestANewEntryMakesRaftResendWhatAPipelineHasLost(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newBareRaft(t, true)
		r.propose(1)
		lost := r.receive(nil)
		r.respond(lost, false)
		require.True(t, r.follower.closed.Load(), "Raft closes the pipeline")
		require.Empty(t, r.follower.requests, "Raft now resends by itself, so resend is no longer needed")
		r.propose(1)
		again := r.receive(nil)
		require.Equal(t, lost.PrevLogEntry, again.PrevLogEntry)
		require.Len(t, again.Entries, 2)
	})
}

func TestRaftEntersANewTermBeforeItReplacesEntries(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newBareRaft(t, true)
		r.propose(1)
		old := r.receive(nil)
		var termAtDelete atomic.Uint64
		r.log.onDelete = func() { termAtDelete.Store(r.CurrentTerm()) }
		next := old.Term + 1
		r.follower.toLeader <- raft.RPC{RespChan: make(chan raft.RPCResponse, 1), Command: &raft.AppendEntriesRequest{
			RPCHeader: header, Term: next, PrevLogEntry: old.PrevLogEntry, PrevLogTerm: old.PrevLogTerm,
			Entries: []*raft.Log{{Index: old.PrevLogEntry + 1, Term: next, Type: raft.LogNoop}},
		}}
		synctest.Wait()
		require.Equal(t, next, termAtDelete.Load())
	})
}

// acknowledged holds back the response to entries, and adds an error if the leader's own write has
// failed. It doesn't hold back heartbeats.
func TestRaftCommitsOnlyAfterAResponseToTheEntriesWithoutAnError(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newBareRaft(t, false)
		before := r.CommitIndex()
		r.propose(1)
		r.follower.lastLog.Store(before + 1)
		time.Sleep(time.Minute)
		require.Equal(t, before, r.CommitIndex(), "only the responses to heartbeats have mentioned the entry")

		r.follower.failing.Store(true)
		r.receive(nil)
		require.Equal(t, before, r.CommitIndex(), "the response reports success, but came with an error")

		r.follower.failing.Store(false)
		r.propose(1)
		time.Sleep(time.Minute) // Raft pauses after an error
		r.propose(1)
		r.follower.lastLog.Store(before + 3)
		require.Len(t, r.receive(nil).Entries, 2)
		require.Equal(t, before+2, r.CommitIndex(), "the third entry wasn't in the request")
	})
}

// bareRaft is the leader of two voters. The test plays the follower.
type bareRaft struct {
	*raft.Raft
	t        *testing.T
	log      *observedLog
	follower *playedFollower
}

// newBareRaft returns a leader whose follower has all entries. Call it in a synctest bubble.
func newBareRaft(t *testing.T, pipelined bool) *bareRaft {
	t.Helper()
	_, inner := raft.NewInmemTransport("leader")
	f := &playedFollower{
		InmemTransport: inner, pipelined: pipelined, toLeader: make(chan raft.RPC),
		requests: make(chan *raft.AppendEntriesRequest,
			1), sent: make(chan struct{}), responses: make(chan raft.AppendFuture),
	}
	c := raft.DefaultConfig()
	c.LocalID, c.Logger, c.MaxAppendEntries = "leader", hclog.NewNullLogger(), maxAppendEntries
	c.CommitTimeout = time.Hour // only new entries wake replication
	log, snapshots := &observedLog{InmemStore: raft.NewInmemStore(), onDelete: func() {}}, raft.NewInmemSnapshotStore()
	voters := raft.Configuration{
		Servers: []raft.Server{{ID: "leader", Address: "leader"}, {ID: "follower", Address: "follower"}},
	}
	require.NoError(t, raft.BootstrapCluster(c, log, log, snapshots, f, voters))
	leader, err := raft.NewRaft(c, new(raft.MockFSM), log, log, snapshots, f)
	require.NoError(t, err)
	t.Cleanup(func() {
		stopped := leader.Shutdown()
		close(f.sent)
		go func() {
			for range f.requests { // Nobody needs the requests of a leader that stops.
			}
		}()
		require.NoError(t, stopped.Error())
		close(f.requests)
	})
	require.True(t, <-leader.LeaderCh())
	r := &bareRaft{Raft: leader, t: t, log: log, follower: f}
	for synctest.Wait(); len(f.requests) > 0; {
		inPipeline := f.opened.Load()
		if request := r.receive(nil); inPipeline {
			r.respond(request, true)
		}
	}
	require.Equal(t, r.LastIndex(), r.CommitIndex())
	require.Equal(t, pipelined, f.opened.Load())
	return r
}

// propose appends n entries to the leader's log.
func (r *bareRaft) propose(n int) {
	for range n {
		r.Apply(nil, 0)
	}
	synctest.Wait()
}

// receive returns the request that Raft is sending, and lets Raft continue. If change isn't nil, it
// can modify the request first.
func (r *bareRaft) receive(change func(*raft.AppendEntriesRequest)) *raft.AppendEntriesRequest {
	r.t.Helper()
	require.Len(r.t, r.follower.requests, 1, "Raft sends a request")
	request := <-r.follower.requests
	if change != nil {
		change(request)
	}
	sent := *request // without a pipeline, Raft reuses the request
	r.follower.sent <- struct{}{}
	synctest.Wait()
	return &sent
}

// respond responds to a request in the pipeline.
func (r *bareRaft) respond(request *raft.AppendEntriesRequest, success bool) {
	r.t.Helper()
	select {
	case r.follower.responses <- playedFuture{
		request, &raft.AppendEntriesResponse{Term: request.Term, Success: success},
	}:
	default:
		r.t.Fatal("Raft doesn't wait for a response")
	}
	synctest.Wait()
}

// observedLog calls onDelete before it deletes entries.
type observedLog struct {
	*raft.InmemStore
	onDelete func()
}

func (l *observedLog) DeleteRange(first, last uint64) error {
	l.onDelete()
	return l.InmemStore.DeleteRange(first, last)
}

// playedFollower is the leader's transport. It grants all votes, and accepts all requests outside
// of a pipeline.
type playedFollower struct {
	*raft.InmemTransport
	pipelined bool
	toLeader  chan raft.RPC
	// requests contains the request that Raft is sending. Raft is blocked until sent gets a signal.
	requests  chan *raft.AppendEntriesRequest
	sent      chan struct{}
	responses chan raft.AppendFuture
	// opened and closed record what Raft has done with the pipeline.
	opened, closed atomic.Bool
	// lastLog is the end of the log that responses report. failing adds an error to those for entries.
	lastLog atomic.Uint64
	failing atomic.Bool
}

func (f *playedFollower) send(request *raft.AppendEntriesRequest) {
	f.requests <- request
	<-f.sent
}

func (f *playedFollower) Consumer() <-chan raft.RPC { return f.toLeader }

func (f *playedFollower) RequestPreVote(
	_ raft.ServerID, _ raft.ServerAddress, request *raft.RequestPreVoteRequest, response *raft.RequestPreVoteResponse,
) error {
	response.Term, response.Granted = request.Term, true
	return nil
}

func (f *playedFollower) RequestVote(
	_ raft.ServerID, _ raft.ServerAddress, request *raft.RequestVoteRequest, response *raft.RequestVoteResponse,
) error {
	response.Term, response.Granted = request.Term, true
	return nil
}

func (f *playedFollower) AppendEntries(
	_ raft.ServerID, _ raft.ServerAddress, request *raft.AppendEntriesRequest, response *raft.AppendEntriesResponse,
) error {
	if isHeartbeat := request.PrevLogEntry == 0 && len(request.Entries) == 0; !isHeartbeat {
		f.send(request)
	}
	response.Term, response.Success, response.LastLog = request.Term, true, f.lastLog.Load()
	if len(request.Entries) > 0 && f.failing.Load() {
		return errors.New("the leader's disk has failed")
	}
	return nil
}

func (f *playedFollower) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	if !f.pipelined {
		return nil, raft.ErrPipelineReplicationNotSupported
	}
	f.opened.Store(true)
	return playedPipeline{f}, nil
}

type playedPipeline struct{ follower *playedFollower }

func (p playedPipeline) AppendEntries(
	request *raft.AppendEntriesRequest, response *raft.AppendEntriesResponse,
) (raft.AppendFuture, error) {
	p.follower.send(request)
	return playedFuture{request, response}, nil
}

func (p playedPipeline) Consumer() <-chan raft.AppendFuture { return p.follower.responses }

func (p playedPipeline) Close() error {
	p.follower.closed.Store(true)
	return nil
}

type playedFuture struct {
	request  *raft.AppendEntriesRequest
	response *raft.AppendEntriesResponse
}

func (playedFuture) Error() error                            { return nil }
func (playedFuture) Start() time.Time                        { return time.Now() }
func (f playedFuture) Request() *raft.AppendEntriesRequest   { return f.request }
func (f playedFuture) Response() *raft.AppendEntriesResponse { return f.response }
