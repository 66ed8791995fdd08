package transfer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/sleep"
	"github.com/oncelog/oncelog/node/internal/remedy"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// verifyPause is the pause after a verification that has failed for another reason than corruption.
const verifyPause = 10 * time.Second

// arrival is one copy on the receiver's side, across all attempts.
type arrival struct {
	id       copyID
	store    *store.Store
	partial  *store.Partial
	logger   *slog.Logger
	fail     func(error)
	progress progress

	// attempt and isDropped belong to the goroutine of [Receiver.Run].
	attempt   *task
	isDropped bool
	// verification is started by the attempt that gets the last file. It outlasts that attempt, because it may take
	// longer than any connection lasts. Once it has ended, failure is its error.
	verification *task
	failure      error

	// mu guards verified, which waits for Raft, and isTaken.
	mu       sync.Mutex
	verified *store.Incoming
	isTaken  bool
}

// serve starts an attempt. It ends the one before, whose connection may have broken unnoticed.
func (a *arrival) serve(running context.Context, c call) {
	a.attempt.stop()
	a.progress.touch()
	a.attempt = startTask(running, func(ctx context.Context) {
		context.AfterFunc(ctx, func() { _ = c.Close() })
		reporting := startTask(ctx, func(ctx context.Context) {
			for sleep.For(ctx, reportInterval) {
				a.report(c, report{State: stateWorking})
			}
		})
		outcome := a.advance(running, ctx.Done(), c)
		reporting.stop()
		a.report(c, outcome)
	})
}

// report ignores errors, because the leader starts another attempt if it hears nothing.
func (a *arrival) report(c call, r report) {
	r.Moves = a.progress.moveCount()
	_ = c.say(r)
}

// advance does what is left to do, and returns the attempt's last report. ended is closed with the attempt.
func (a *arrival) advance(running context.Context, ended <-chan struct{}, c call) report {
	if a.verification == nil {
		err := a.receive(c)
		switch {
		case errors.Is(err, oncelog.ErrDiskFull):
			return report{State: stateNoSpace}
		case err != nil:
			return report{State: stateInterrupted, Error: err.Error()}
		}
		a.progress.enter(oncelog.CopyStatus{Stage: oncelog.CopyVerifying, Bytes: c.Size})
		a.verification = startTask(running, a.verify)
	}
	select {
	case <-a.verification.done:
	case <-ended:
		return report{State: stateInterrupted}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	switch {
	case a.failure != nil:
		return report{State: stateRejected, Error: a.failure.Error()}
	case a.verified == nil:
		return report{State: stateInterrupted, Error: "it is installing the copy, or stopping"}
	}
	return report{State: stateReady}
}

// receive asks for the missing files if there is room for them, and stores them.
func (a *arrival) receive(c call) error {
	tables, size, err := a.partial.Tables()
	if err != nil {
		return err
	}
	arrived := min(uint64(size), c.Size)
	share := func() float64 { return float64(arrived) / float64(max(c.Size, arrived, 1)) }
	needed, err := a.store.CheckSpace(c.Size - arrived)
	if errors.Is(err, oncelog.ErrDiskFull) {
		a.progress.enter(oncelog.CopyStatus{Stage: oncelog.CopyNoRoom, Bytes: c.Size, NeededBytes: needed})
	}
	if err != nil {
		return err
	}
	a.progress.enter(oncelog.CopyStatus{Stage: oncelog.CopyReceiving, Bytes: c.Size, Done: share()})
	if c.OnlyAsks {
		return errors.New("it has room, and waits for a copy")
	}
	a.logger.Info("receiving a copy of the store", "bytes", c.Size, "arrived", arrived)
	a.report(c, report{State: stateSend, Tables: tables})
	return a.partial.Receive(openEnded{c}, func(size int64) {
		arrived += uint64(size)
		a.progress.move(share())
	})
}

// openEnded keeps the end of a connection from looking like a corrupted stream.
type openEnded struct{ io.Reader }

// Read implements [io.Reader].
func (r openEnded) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		err = errors.New("the connection has ended")
	}
	return n, err
}

func (a *arrival) verify(ctx context.Context) {
	a.logger.Info("verifying a copy of the store")
	incoming, err := a.awaitVerdict(ctx)
	if ctx.Err() != nil {
		return // this says nothing about the files, which the next start can use
	}
	if err == nil && incoming.RaftPosition() != a.id.position() {
		err = fmt.Errorf("%w: the leader offered a copy of log index %d and sent one of %d",
			oncelog.ErrCorrupt, a.id.Index, incoming.RaftPosition().Index)
	}
	if err != nil {
		a.logger.Error("a copy of the store is unusable", "error", err)
		a.progress.enter(oncelog.CopyStatus{})
		a.failure = errors.Join(err, a.partial.Discard(ctx))
		// The cluster began to use a new feature while this node was away, so no other copy would help.
		if errors.Is(err, store.ErrFormat) {
			a.fail(remedy.Included(fmt.Errorf("the leader's store needs a later version of oncelog, so upgrade this node: %w", err)))
		}
		return
	}
	a.progress.move(1)
	a.mu.Lock()
	defer a.mu.Unlock()
	a.verified = incoming
}

// awaitVerdict verifies the files until they prove to be intact, corrupted or of a later version. Any other failure,
// such as too many open files, would happen to a new copy too.
func (a *arrival) awaitVerdict(ctx context.Context) (*store.Incoming, error) {
	var firstFailure time.Time
	for {
		incoming, err := a.partial.Verify(ctx, a.progress.move)
		if err == nil || errors.Is(err, oncelog.ErrCorrupt) || errors.Is(err, store.ErrFormat) || ctx.Err() != nil {
			return incoming, err
		}
		firstFailure = cmp.Or(firstFailure, time.Now())
		// Each try looks like progress to both sides, but a copy that doesn't advance keeps erasures pending.
		if time.Since(firstFailure) >= patience {
			return nil, fmt.Errorf("the verification has been failing for %s: %w", patience, err)
		}
		a.logger.Error("a copy of the store can't be verified; retrying", "error", err)
		if !sleep.For(ctx, verifyPause) {
			return nil, context.Cause(ctx)
		}
	}
}

// stop returns once nothing works on the files.
func (a *arrival) stop() {
	a.attempt.stop() // first, because it may start the verification
	a.verification.stop()
}

// take hands the verified files over, or returns nil.
func (a *arrival) take() *store.Incoming {
	a.mu.Lock()
	defer a.mu.Unlock()
	incoming := a.verified
	if incoming != nil {
		a.verified = nil
		a.isTaken = true
	}
	return incoming
}

// withdraw keeps take from handing the files over. It returns false if that has already happened.
func (a *arrival) withdraw() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.verified = nil
	return !a.isTaken
}

// task is a goroutine that can be stopped. done is closed when it has ended.
type task struct {
	cancel context.CancelFunc
	done   chan struct{}
}

// startTask calls work with a context that ends when work returns, at the latest.
func startTask(ctx context.Context, work func(context.Context)) *task {
	ctx, cancel := context.WithCancel(ctx)
	t := &task{cancel: cancel, done: make(chan struct{})}
	go func() {
		defer close(t.done)
		defer cancel()
		work(ctx)
	}()
	return t
}

// stop ends the task and waits for it. t may be nil.
func (t *task) stop() {
	if t != nil {
		t.cancel()
		<-t.done
	}
}
