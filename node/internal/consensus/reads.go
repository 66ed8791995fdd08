package consensus

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/invariant"
	"github.com/oncelog/oncelog/internal/sleep"
	"github.com/oncelog/oncelog/node/rpc"
)

// RoundTimeout limits one exchange with other nodes, such as a request for a read index.
const RoundTimeout = time.Second

// CatchUp waits until this node has applied everything that any node acknowledged before the call.
// This makes a subsequent read linearizable. CatchUp asks the leader for a read index, and waits
// until the state machine has applied the entries up to that index. See Ongaro's dissertation,
// section 6.4. If ctx ends first, the error is an oncelog.ErrUnavailable.
func (g *Group) CatchUp(ctx context.Context) error {
	// reason is the error of the last attempt that ctx didn't interrupt.
	var reason error
	for {
		// Take the channel first, so that a change of leader during the attempt ends the pause below.
		_, _, changed := g.Leader()
		index, err := g.leaderIndex.get(ctx)
		if err == nil {
			err = g.FSM.WaitApplied(ctx, index)
		}
		if err == nil {
			return nil
		}
		if ctx.Err() == nil {
			reason = err
		}
		select {
		case <-changed:
		case <-time.After(rpc.RetryPause):
		case <-ctx.Done():
		}
		if ctx.Err() != nil {
			return readError(cmp.Or(reason, err))
		}
	}
}

// readError returns an oncelog.ErrUnavailable with the cause's text. It doesn't wrap the cause,
// because the cause may be an oncelog.ErrOutcomeUnknown, which only makes sense for writes.
func readError(cause error) error {
	text := strings.TrimPrefix(cause.Error(), oncelog.ErrUnavailable.Error()+": ")
	return fmt.Errorf("%w: %s", oncelog.ErrUnavailable, text)
}

// askLeader returns the leader's read index.
func (g *Group) askLeader() (uint64, error) {
	// Many reads share this round, so none of their contexts may end it.
	ctx, cancel := context.WithTimeout(context.Background(), RoundTimeout)
	defer cancel()
	leader, known, changed := g.Leader()
	switch {
	case !known:
		return 0, fmt.Errorf("%w: no leader is known", oncelog.ErrUnavailable)
	case leader == g.Self:
		return g.ownIndex.get(ctx)
	}
	// A leader that is frozen or cut off never responds, and its successor is elected before the timeout.
	go func() {
		select {
		case <-changed:
			cancel()
		case <-ctx.Done():
		}
	}()
	request := indexRequest{g.Self, g.CurrentTerm()}
	reply, err := g.config.Client.Post(ctx, leader, rpc.MethodIndex, request.encode())
	if err != nil {
		return 0, err
	}
	index, term, err := decodeReadIndex(reply)
	// The read would otherwise wait for the leader's next message, which may only come after commitTimeout.
	if err == nil && g.CommitIndex() < index {
		g.background.start(func() { g.learnCommit(index, term) })
	}
	return index, err
}

// ServeIndex serves MethodIndex: it returns this node's read index, as leader. If the request
// itself confirms that this node still leads, ServeIndex doesn't need to ask any other node.
func (g *Group) ServeIndex(ctx context.Context, body []byte) ([]byte, error) {
	q := decodeIndexRequest(body)
	term, err := g.Leads()
	if err != nil {
		return nil, err
	}
	if q.confirms(g.Self, term, g.Voters()) {
		return encodeReadIndex(g.CommitIndex(), term), nil
	}
	index, err := g.ownIndex.get(ctx)
	if now, _ := g.Leads(); now != term {
		term = 0 // the index may belong to either term
	}
	return encodeReadIndex(index, term), err
}

// encodeReadIndex encodes the response to a MethodIndex: the index and the term of the entry there,
// each as a big-endian u64. The entry's term is the leader's own term, because a leader returns no
// read index before it has applied an entry of its term. A term of 0 means that the term is
// unknown.
func encodeReadIndex(index, term uint64) []byte {
	return binary.BigEndian.AppendUint64(encodeUint64(index), term)
}

func decodeReadIndex(b []byte) (index, term uint64, err error) {
	if len(b) != 16 {
		return 0, 0, fmt.Errorf("%w: the leader's reply cannot be read: %d bytes", oncelog.ErrUnavailable, len(b))
	}
	return binary.BigEndian.Uint64(b), binary.BigEndian.Uint64(b[8:]), nil
}

// confirmedIndex returns this node's read index, as leader. It first reads the commit index, and
// then asks a quorum to confirm that there is no later leader. So everything acknowledged before
// the call is at or below the index.
func (g *Group) confirmedIndex() (uint64, error) {
	term, err := g.Leads()
	if err != nil {
		return 0, err
	}
	index := g.CommitIndex()
	if err := g.confirm(term); err != nil {
		return 0, err
	}
	return index, nil
}

// confirm returns nil once a quorum has confirmed that it is in this term. A later leader would
// need votes from a quorum in a later term, and any two quorums share a voter.
//
// confirm doesn't use Raft's VerifyLeader, which may accept the response to a heartbeat sent before
// the call. A leader that was paused in between could then pass.
func (g *Group) confirm(term uint64) error {
	voters := g.Voters()
	ctx, cancel := context.WithTimeout(context.Background(), RoundTimeout)
	defer cancel()
	// The buffer lets the slower voters' goroutines end after a quorum has made confirm return.
	answers := make(chan error, len(voters))
	for _, id := range voters {
		if !g.background.start(func() { answers <- g.confirmWith(ctx, id, term) }) {
			return errStopping
		}
	}
	var last error
	confirmed := 0
	for range voters {
		if err := <-answers; err != nil {
			last = err
			continue
		}
		confirmed++
		if confirmed > len(voters)/2 {
			return nil
		}
	}
	return fmt.Errorf("%w: term %d is confirmed by %d of %d voters only: %w",
		oncelog.ErrUnavailable, term, confirmed, len(voters), last)
}

// confirmWith returns nil if a voter is in this term. This node doesn't need to ask itself.
func (g *Group) confirmWith(ctx context.Context, id uuid.UUID, term uint64) error {
	if id == g.Self {
		return nil
	}
	reply, err := g.config.Client.Post(ctx, id, rpc.MethodConfirm, nil)
	if err != nil {
		return err
	}
	theirs, err := decodeUint64(reply)
	if err != nil {
		return err
	}
	if theirs != term {
		return fmt.Errorf("%w: node %s is in term %d", ErrNotLeader, id, theirs)
	}
	return nil
}

// ServeTerm serves MethodConfirm: it returns this node's term.
func (g *Group) ServeTerm(context.Context, []byte) ([]byte, error) {
	return encodeUint64(g.CurrentTerm()), nil
}

// indexRequest is the body of a MethodIndex: the requesting node's id, 16 bytes, and its term, a
// big-endian u64.
type indexRequest struct {
	from uuid.UUID
	term uint64
}

func (q indexRequest) encode() []byte { return binary.BigEndian.AppendUint64(q.from[:], q.term) }

// confirms reports whether the requesting node and the leader of term form a quorum in this term.
// The requesting node looked up its term after the client's read had begun. If there had been a
// later leader by then, at least one of the two nodes would have voted for it, and would be in a
// later term.
func (q indexRequest) confirms(leader uuid.UUID, term uint64, voters []uuid.UUID) bool {
	quorum := 0
	for _, id := range voters {
		if id == leader || id == q.from {
			quorum++
		}
	}
	return q.term == term && quorum > len(voters)/2
}

// decodeIndexRequest returns the zero request, which confirms nothing, for a body of the wrong length.
func decodeIndexRequest(b []byte) (q indexRequest) {
	if len(b) == len(q.from)+8 {
		copy(q.from[:], b)
		q.term = binary.BigEndian.Uint64(b[len(q.from):])
	}
	return q
}

func encodeUint64(n uint64) []byte { return binary.BigEndian.AppendUint64(nil, n) }

func decodeUint64(b []byte) (uint64, error) {
	if len(b) != 8 {
		return 0, fmt.Errorf("%w: the leader's reply cannot be read: %d bytes", oncelog.ErrUnavailable, len(b))
	}
	return binary.BigEndian.Uint64(b), nil
}

// errStopping is returned for reads that begin while the node is stopping.
var errStopping = fmt.Errorf("%w: the node is shutting down", oncelog.ErrUnavailable)

// batcher lets many reads share one round of asking for a read index. A call made during a round
// waits for the next round, because a read index must not be older than its read.
type batcher struct {
	// ask returns a read index. Only one goroutine calls it at a time.
	ask func() (uint64, error)
	// tasks runs the goroutine that calls ask.
	tasks *tasks

	// mu guards running and next.
	mu      sync.Mutex
	running bool
	// next is the round that calls are waiting for while another round runs, or nil if no call is
	// waiting.
	next *round

	// last is the highest index so far. Only the goroutine that calls ask uses it.
	last uint64
}

// round is one call of ask. Its result may be read once done is closed.
type round struct {
	done  chan struct{}
	index uint64
	err   error
}

// get returns the result of a round that began after the call. Once tasks is closed, the error is
// an oncelog.ErrUnavailable.
func (b *batcher) get(ctx context.Context) (uint64, error) {
	r := b.join()
	if r == nil {
		return 0, errStopping
	}
	select {
	case <-r.done:
		return r.index, r.err
	case <-ctx.Done():
		return 0, context.Cause(ctx)
	}
}

// join returns the next round, and starts it if no round is running. Once tasks is closed, it
// returns nil.
func (b *batcher) join() *round {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.running {
		if !b.tasks.start(b.run) {
			return nil
		}
		b.running = true
	}
	if b.next == nil {
		b.next = &round{done: make(chan struct{})}
	}
	return b.next
}

// run runs rounds until no call is waiting. ask has a timeout, so run ends soon after the last get.
func (b *batcher) run() {
	for {
		b.mu.Lock()
		r := b.next
		b.next = nil // later calls must not join a round that has begun
		b.running = r != nil
		b.mu.Unlock()
		if r == nil {
			return
		}
		r.index, r.err = b.ask()
		if r.err == nil {
			if invariant.Enabled && r.index < b.last {
				panic(fmt.Sprintf("read index %d after %d: a read could miss what an earlier one returned",
					r.index, b.last))
			}
			b.last = r.index
		}
		close(r.done)
	}
}

// ServeCommit serves MethodCommit.
func (g *Group) ServeCommit(_ context.Context, body []byte) ([]byte, error) {
	index, term, err := decodeReadIndex(body)
	if err == nil {
		g.learnCommit(index, term)
	}
	return nil, err
}

// maxCommitPause limits the pause between two attempts in learnCommit.
const maxCommitPause = 16 * time.Millisecond

// learnCommit tells Raft on a follower that the entries up to index are committed, as reported by
// the leader in an announcement or a response to a read. term is the term of the entry at index, or
// 0 if it is unknown.
//
// learnCommit sends Raft the request that the leader would send, without entries. Raft commits
// nothing unless its own entry at index has that term, which proves that all entries before it
// match the leader's. If the entry hasn't arrived yet, learnCommit retries, unless the leader's
// next request brings the commit index first.
func (g *Group) learnCommit(index, term uint64) {
	ctx, cancel := context.WithTimeout(context.Background(), RoundTimeout)
	defer cancel()
	// Once this node is in a later term, Raft would reject the request.
	isNews := func() bool { return g.CommitIndex() < index && g.CurrentTerm() <= term }
	for pause := time.Millisecond; term > 0 && isNews(); pause = min(2*pause, maxCommitPause) {
		address, leader := g.LeaderWithID()
		// Raft takes the request's sender for its leader, so the sender must be the known leader of
		// this term.
		if leader != "" && g.CurrentTerm() == term && g.LastIndex() >= index {
			request := &raft.AppendEntriesRequest{
				RPCHeader: raft.RPCHeader{
					ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(leader), Addr: []byte(address),
				},
				Term: term, PrevLogEntry: index, PrevLogTerm: term, LeaderCommitIndex: index,
			}
			g.Transport.handle(ctx, raft.RPC{RespChan: make(chan raft.RPCResponse, 1), Command: request}, term)
			return
		}
		if !sleep.For(ctx, pause) {
			return
		}
	}
}
