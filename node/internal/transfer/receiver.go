package transfer

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/sleep"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// checkInterval is how often a receiver with a copy checks whether that can still help.
const checkInterval = 100 * time.Millisecond

// Receiver accepts copies from the leader. It keeps at most one.
type Receiver struct {
	Store *store.Store
	// Term returns the node's current term.
	Term func() uint64
	// Needs reports whether Raft would install a snapshot of a position.
	Needs func(store.RaftPosition) bool
	// Fail stops the node with an error.
	Fail   func(error)
	Logger *slog.Logger

	// current is the copy, or nil. Only Run's goroutine changes it.
	current atomic.Pointer[arrival]
}

// call is a connection whose offer has been read.
type call struct {
	link
	offer
}

// Run receives copies until ctx ends, and then closes l, which must close its connections. An unfinished copy
// stays on disk.
func (r *Receiver) Run(ctx context.Context, l net.Listener) {
	if left := r.Store.LeftPartial(); left != "" {
		r.begin(left)
	}
	calls := make(chan call)
	var accepting sync.WaitGroup
	accepting.Go(func() { r.accept(ctx, l, calls) })
	for ctx.Err() == nil {
		var check <-chan time.Time
		if r.current.Load() != nil {
			check = time.After(checkInterval)
		}
		select {
		case c := <-calls:
			r.answer(ctx, c)
		case <-check:
			if reason := r.objection(r.current.Load()); reason != "" {
				r.drop(ctx, reason)
			}
		case <-ctx.Done():
		}
	}
	_ = l.Close()
	accepting.Wait()
	if a := r.current.Load(); a != nil {
		a.stop()
	}
}

func (r *Receiver) accept(ctx context.Context, l net.Listener, calls chan<- call) {
	var screening sync.WaitGroup
	defer screening.Wait()
	for {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		screening.Go(func() {
			if passed := r.screen(ctx, link{conn}, calls); !passed {
				_ = conn.Close()
			}
		})
	}
}

// screen passes a connection on to calls if it offers a copy that this node wants.
func (r *Receiver) screen(ctx context.Context, l link, calls chan<- call) (passed bool) {
	o, err := l.readOffer()
	if err != nil {
		return false
	}
	term := r.Term()
	if o.ID.LeaderTerm > term { // a new leader retries after its first heartbeat
		_ = l.say(report{State: stateRejected, Error: fmt.Sprintf("it is in term %d", term)})
		return false
	}
	// Raft must get the snapshot of a deposed leader, because only its response tells that leader the new term. And
	// a leader may have missed the response after this very copy was installed.
	if o.ID.LeaderTerm < term || !r.Needs(o.ID.position()) {
		_ = l.say(report{State: stateReady})
		return false
	}
	select {
	case calls <- call{l, o}:
		return true
	case <-ctx.Done():
		return false
	}
}

// answer continues the offered copy, or begins it.
func (r *Receiver) answer(ctx context.Context, c call) {
	if a := r.current.Load(); a != nil && a.id != c.ID {
		r.drop(ctx, "the leader offers another one")
	}
	if r.current.Load() == nil {
		r.begin(c.ID.String())
	}
	a := r.current.Load()
	if a == nil || a.isDropped { // its files couldn't be removed yet
		_ = c.Close()
		return
	}
	a.serve(ctx, c)
}

func (r *Receiver) begin(id string) {
	partial, err := r.Store.Partial(id)
	if err != nil {
		r.Logger.Error("a copy of the store can't be received", "error", err)
		return
	}
	a := &arrival{id: parseID(id), store: r.Store, partial: partial, logger: r.Logger, fail: r.Fail}
	a.progress.touch()
	r.current.Store(a)
}

// objection returns why a copy can no longer help, or "".
func (r *Receiver) objection(a *arrival) string {
	switch {
	case a.isDropped:
		return "an earlier attempt to remove it has failed"
	case a.id.LeaderTerm != r.Term():
		return "the leader has changed"
	case !r.Needs(a.id.position()):
		return "this node has caught up"
	case a.progress.idle() > patience:
		return "the leader hasn't continued it"
	}
	return ""
}

// drop ends the current copy. If its files can't be removed, it stays current, and the next check tries again.
func (r *Receiver) drop(ctx context.Context, reason string) {
	a := r.current.Load()
	a.isDropped = true
	a.stop()
	// Once Raft has taken the files, they may be turning into the live store.
	if a.withdraw() {
		r.Logger.Info("dropping an unfinished copy of the store", "reason", reason)
		if err := a.partial.Discard(ctx); err != nil {
			r.Logger.Warn("an unfinished copy of the store is not removed yet", "error", err)
			sleep.For(ctx, maxSilence)
			return
		}
	}
	r.current.Store(nil)
}

// Take returns the verified copy of a position, or nil. The caller must install or discard it.
func (r *Receiver) Take(at store.RaftPosition) *store.Incoming {
	a := r.current.Load()
	if a == nil || a.id.position() != at {
		return nil
	}
	return a.take()
}

// Status returns nil unless a leader has offered a copy that isn't installed yet.
func (r *Receiver) Status() *oncelog.CopyStatus {
	a := r.current.Load()
	if a == nil {
		return nil
	}
	return a.progress.status()
}
