package transfer

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"sync"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/sleep"
	"github.com/oncelog/oncelog/raftfsm/store"
)

const (
	// The pause between two attempts doubles from minPause to maxPause while the copy doesn't advance.
	minPause = 100 * time.Millisecond
	maxPause = 2 * time.Second
	// spacePatience is how long a leader asks for the same amount of room. The store may have shrunk by then.
	spacePatience = time.Minute
	// maxRestarts keeps a receiver that crashes during each verification from holding up erasures forever.
	maxRestarts = 10
)

var (
	// ErrNoSpace means that the receiver's disk has no room for the copy.
	ErrNoSpace = errors.New("the node has no room for a copy of the store")
	// ErrRejected means that the receiver will never accept this checkpoint.
	ErrRejected = errors.New("the node has rejected the copy")
	// ErrUnreadable means that the sender can't read its own files.
	ErrUnreadable = errors.New("the checkpoint can't be read")
)

// Sender sends one checkpoint to one node.
type Sender struct {
	Store      *store.Store
	Checkpoint *store.Checkpoint
	// Term is the term in which this node leads.
	Term uint64
	Dial func(context.Context) (net.Conn, error)
	// Install makes the receiver's Raft install the verified copy. After most errors, Send calls it again.
	Install func() error
	Logger  *slog.Logger

	offer offer
	// moves is from the latest report. moved is when the copy last advanced, or zero until it has begun.
	moves uint64
	moved time.Time
	// restarts counts how often the receiver has lost its count of moves.
	restarts int
}

// Send returns nil once Install has succeeded. It keeps offering the same checkpoint, because compactions could
// replace tables faster than they arrive.
func (s *Sender) Send(ctx context.Context) error {
	at := s.Checkpoint.RaftPosition()
	s.offer = offer{
		ID:   copyID{LeaderTerm: s.Term, Index: at.Index, Term: at.Term, Random: rand.Uint64()},
		Size: uint64(s.Checkpoint.Size()),
	}
	for pause := minPause; ; pause = min(2*pause, maxPause) {
		began := time.Now()
		err := s.attempt(ctx)
		if err == nil {
			err = s.Install()
		}
		if err == nil || ctx.Err() != nil || !s.mayContinue(err) {
			return err
		}
		if !s.moved.Before(began) {
			s.Logger.Warn("the copy of the store was interrupted, and will continue", "error", err)
			pause = minPause
		}
		if !sleep.For(ctx, pause) {
			return context.Cause(ctx)
		}
	}
}

// mayContinue reports whether the checkpoint is worth keeping after an attempt has failed.
func (s *Sender) mayContinue(err error) bool {
	if errors.Is(err, ErrRejected) || errors.Is(err, ErrUnreadable) {
		return false
	}
	// The checkpoint keeps tables on this disk that the store has deleted.
	if _, err := s.Store.CheckSpace(0); errors.Is(err, oncelog.ErrDiskFull) {
		return false
	}
	return !s.moved.IsZero() && time.Since(s.moved) < patience && s.restarts <= maxRestarts
}

// AwaitSpace waits, for a limited time, while the receiver has no room for what Send has offered. It doesn't need
// the checkpoint.
func (s *Sender) AwaitSpace(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, spacePatience)
	defer cancel()
	s.offer.OnlyAsks = true
	for sleep.For(ctx, maxPause) {
		if err := s.attempt(ctx); !errors.Is(err, ErrNoSpace) {
			return
		}
	}
}

// attempt uses one connection. It returns nil if the receiver is ready.
func (s *Sender) attempt(ctx context.Context) error {
	dialing, cancel := context.WithTimeout(ctx, maxSilence)
	defer cancel()
	conn, err := s.Dial(dialing)
	if err != nil {
		return err
	}
	// The end of ctx closes the connection, which ends both the stream and the reports.
	var streaming sync.WaitGroup
	defer streaming.Wait()
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	context.AfterFunc(ctx, func() { _ = conn.Close() })

	err = s.converse(link{conn}, func(arrived []string) {
		streaming.Go(func() {
			w := &watchedWriter{Writer: conn}
			// If the connection has failed, the receiver's last report may still tell why.
			if err := s.Checkpoint.WriteWithout(w, arrived); err != nil && w.err == nil {
				end(fmt.Errorf("%w: %w", ErrUnreadable, err))
			}
		})
	})
	return cmp.Or(context.Cause(ctx), err)
}

// converse makes the offer, and follows the reports until one ends the attempt.
func (s *Sender) converse(l link, startStream func(arrived []string)) error {
	if err := l.say(s.offer); err != nil {
		return err
	}
	mayStream := !s.offer.OnlyAsks
	lines := bufio.NewScanner(l)
	lines.Buffer(nil, maxReport)
	for lines.Scan() {
		var r report
		if err := json.Unmarshal(lines.Bytes(), &r); err != nil {
			return err
		}
		s.noteProgress(r)
		switch {
		case r.State == stateSend && mayStream:
			mayStream = false
			startStream(r.Tables)
		case r.State != stateWorking:
			return r.outcome()
		case !s.moved.IsZero() && time.Since(s.moved) >= patience:
			return fmt.Errorf("the copy hasn't advanced for %s", patience)
		}
	}
	return cmp.Or(lines.Err(), io.ErrUnexpectedEOF)
}

func (s *Sender) noteProgress(r report) {
	if r.Moves < s.moves {
		s.restarts++
	}
	begins := r.State == stateSend && s.moved.IsZero()
	if begins || r.Moves != s.moves {
		s.moves = r.Moves
		s.moved = time.Now()
	}
}

// outcome returns the result of an attempt that ends with r.
func (r report) outcome() error {
	switch r.State {
	case stateReady:
		return nil
	case stateNoSpace:
		return ErrNoSpace
	case stateRejected:
		return fmt.Errorf("%w: %s", ErrRejected, r.Error)
	default:
		return fmt.Errorf("the node reports %q: %s", r.State, r.Error)
	}
}

// watchedWriter remembers the error of its last write.
type watchedWriter struct {
	io.Writer
	err error
}

// Write implements [io.Writer].
func (w *watchedWriter) Write(p []byte) (n int, _ error) {
	n, w.err = w.Writer.Write(p)
	return n, w.err
}
