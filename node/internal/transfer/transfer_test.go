package transfer

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/transport"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// pair is a sender and a receiver with a virtual clock.
type pair struct {
	sender   Sender
	receiver Receiver
	term     atomic.Uint64
	// free and openTime describe the receiver's disk.
	free     atomic.Uint64
	openTime time.Duration
	// tableErr is the error of opening a table of the copy. It's set before Send, and lasts until tableErrEnds.
	tableErr     error
	tableErrEnds time.Time
	// sent counts the sender's bytes. A connection breaks after its lifetime, or once sent exceeds limit.
	sent     atomic.Int64
	limit    int64
	lifetime time.Duration
}

type disk struct {
	vfs.FS
	*pair
}

func (d disk) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{AvailBytes: d.free.Load()}, nil
}

func (d disk) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	if strings.Contains(name, "incoming") && strings.Contains(name, "MANIFEST") {
		time.Sleep(d.openTime)
	}
	if strings.Contains(name, "incoming") && strings.HasSuffix(name, ".sst") && time.Now().Before(d.tableErrEnds) {
		return nil, &os.PathError{Op: "open", Path: name, Err: d.tableErr}
	}
	return d.FS.Open(name, options...)
}

type countedConn struct {
	net.Conn
	*pair
}

func (c countedConn) Write(p []byte) (int, error) {
	if c.sent.Add(int64(len(p))) > c.limit {
		_ = c.Close()
	}
	return c.Conn.Write(p)
}

func withPair(t *testing.T, test func(*testing.T, *pair)) {
	synctest.Test(t, func(t *testing.T) {
		p := &pair{limit: 1 << 30, lifetime: time.Hour}
		p.term.Store(1)
		p.free.Store(1 << 30)
		open := func(fs vfs.FS) *store.Store {
			s, err := store.Open("store", store.Options{FS: fs, MemTableBytes: 1 << 20, FilterBytes: 64 << 10})
			require.NoError(t, err)
			t.Cleanup(func() { require.NoError(t, s.Close()) })
			return s
		}
		from, to := open(vfs.NewMem()), open(disk{vfs.NewMem(), p})
		write(t, to, 1)
		write(t, from, 5)
		checkpoint, err := from.Checkpoint()
		require.NoError(t, err)
		defer func() { require.NoError(t, checkpoint.Close()) }()

		streams, logger := transport.NewStreams("receiver"), slog.New(slog.DiscardHandler)
		needs := func(at store.RaftPosition) bool { return at.Index > to.Applied().Index }
		p.receiver = Receiver{Store: to, Term: p.term.Load, Needs: needs, Logger: logger}
		p.sender = Sender{Store: from, Checkpoint: checkpoint, Term: 1, Logger: logger}
		p.sender.Dial = func(ctx context.Context) (net.Conn, error) {
			near, far := net.Pipe()
			time.AfterFunc(p.lifetime, func() { _ = near.Close() })
			streams.Hand(ctx, far, uuid.Max)
			return countedConn{near, p}, nil
		}
		p.sender.Install = func() error { return to.Swap(p.receiver.Take(checkpoint.RaftPosition())) }
		defer startTask(t.Context(), func(ctx context.Context) { p.receiver.Run(ctx, streams) }).stop()
		test(t, p)
	})
}

func write(t *testing.T, s *store.Store, index uint64) {
	require.NoError(t, s.Write(store.RaftPosition{Index: index, Term: 1}, nil, func() map[string][]byte { return nil }))
}

func (p *pair) hasFiles() bool { return p.receiver.Store.AllPurged() == 0 }

func TestAVerificationOutlastsItsConnection(t *testing.T) {
	t.Parallel()
	withPair(t, func(t *testing.T, p *pair) {
		p.openTime, p.lifetime = time.Minute, 5*time.Second
		require.NoError(t, p.sender.Send(t.Context()))
		require.Equal(t, p.sender.Store.State(), p.receiver.Store.State())
	})
}

func TestOnlyCorruptionMakesAVerificationDiscardTheCopy(t *testing.T) {
	t.Parallel()
	withPair(t, func(t *testing.T, p *pair) {
		p.tableErr, p.tableErrEnds = syscall.EMFILE, time.Now().Add(5*time.Minute)
		require.NoError(t, p.sender.Send(t.Context()))
		require.Less(t, p.sent.Load(), p.sender.Checkpoint.Size()+500)
		require.Equal(t, p.sender.Store.State(), p.receiver.Store.State())
	})
	withPair(t, func(t *testing.T, p *pair) {
		p.tableErr, p.tableErrEnds = oncelog.ErrCorrupt, time.Now().Add(time.Hour)
		require.ErrorIs(t, p.sender.Send(t.Context()), ErrRejected)
		require.False(t, p.hasFiles())
	})
}

func TestACopyThatCanNeverBeVerifiedIsGivenUp(t *testing.T) {
	t.Parallel()
	withPair(t, func(t *testing.T, p *pair) {
		p.tableErr, p.tableErrEnds = syscall.EIO, time.Now().Add(time.Hour)
		began := time.Now()
		require.ErrorContains(t, p.sender.Send(t.Context()), syscall.EIO.Error())
		require.Equal(t, patience, time.Since(began).Round(time.Minute))
		require.False(t, p.hasFiles())
	})
}

func TestACopyOfALaterVersionStopsTheNode(t *testing.T) {
	t.Parallel()
	withPair(t, func(t *testing.T, p *pair) {
		p.tableErr, p.tableErrEnds = store.ErrFormat, time.Now().Add(time.Hour)
		var reason error
		p.receiver.Fail = func(err error) { reason = err }
		began := time.Now()
		require.Error(t, p.sender.Send(t.Context()))
		require.ErrorContains(t, reason, "so upgrade this node")
		require.Less(t, time.Since(began), time.Minute)
		require.False(t, p.hasFiles())
	})
}

func TestALostResponseCostsNoSecondCopy(t *testing.T) {
	t.Parallel()
	withPair(t, func(t *testing.T, p *pair) {
		install := p.sender.Install
		p.sender.Install = func() error {
			p.sender.Install = func() error { return nil }
			return errors.Join(install(), net.ErrClosed)
		}
		require.NoError(t, p.sender.Send(t.Context()))
		require.Less(t, p.sent.Load(), p.sender.Checkpoint.Size()+500)
		time.Sleep(time.Second)
		require.Nil(t, p.receiver.Status())
	})
}

func TestOnlyQuestionsAreSentWithoutRoom(t *testing.T) {
	t.Parallel()
	withPair(t, func(t *testing.T, p *pair) {
		p.free.Store(100)
		require.ErrorIs(t, p.sender.Send(t.Context()), ErrNoSpace)
		p.sender.AwaitSpace(t.Context())
		require.Less(t, p.sent.Load(), int64(5000), "in a minute")
		size := uint64(p.sender.Checkpoint.Size())
		require.Equal(t, &oncelog.CopyStatus{Stage: oncelog.CopyNoRoom, Bytes: size, NeededBytes: size}, p.receiver.Status())

		p.free.Store(size)
		began := time.Now()
		p.sender.AwaitSpace(t.Context())
		require.Equal(t, maxPause, time.Since(began))
		require.NoError(t, p.sender.Send(t.Context()))
	})
}

func TestAPartialCopyIsRemovedOnceItCannotHelp(t *testing.T) {
	t.Parallel()
	for reason, happen := range map[string]func(*testing.T, *pair){
		"a new term": func(_ *testing.T, p *pair) { p.term.Add(1) },
		"the log":    func(t *testing.T, p *pair) { write(t, p.receiver.Store, 5) },
		"time":       func(*testing.T, *pair) { time.Sleep(patience) },
	} {
		withPair(t, func(t *testing.T, p *pair) {
			p.limit = p.sender.Checkpoint.Size() / 2
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			require.Error(t, p.sender.Send(ctx))
			require.True(t, p.hasFiles())
			happen(t, p)
			time.Sleep(time.Second)
			require.False(t, p.hasFiles(), reason)
			require.Nil(t, p.receiver.Status())
		})
	}
}

func TestASenderGivesUp(t *testing.T) {
	t.Parallel()
	withPair(t, func(t *testing.T, p *pair) {
		p.sender.Term = 2
		require.ErrorIs(t, p.sender.Send(t.Context()), ErrRejected, "before its first heartbeat")
		p.term.Store(2)
		p.limit = p.sender.Checkpoint.Size() / 2
		began := time.Now()
		require.Error(t, p.sender.Send(t.Context()))
		require.Equal(t, patience, time.Since(began).Round(time.Minute), "a copy that doesn't advance")
	})
}

// Raft ignores the term in the response to a heartbeat, so nothing else would depose this leader.
func TestADeposedLeaderReachesRaftWithoutSendingFiles(t *testing.T) {
	t.Parallel()
	withPair(t, func(t *testing.T, p *pair) {
		p.term.Store(2)
		p.sender.Install = func() error { return nil }
		require.NoError(t, p.sender.Send(t.Context()))
		require.False(t, p.hasFiles())
	})
}

func TestASenderGivesUpOnAReceiverThatKeepsCrashing(t *testing.T) {
	t.Parallel()
	withPair(t, func(t *testing.T, p *pair) {
		p.sender.Dial = func(context.Context) (net.Conn, error) {
			near, far := net.Pipe()
			go func() {
				l := link{far}
				_, _ = l.readOffer()
				_ = l.say(report{State: stateWorking, Moves: 1})
				_ = l.say(report{State: stateWorking, Moves: 2})
				_ = l.Close()
			}()
			return near, nil
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		require.Error(t, p.sender.Send(ctx))
		require.NoError(t, ctx.Err())
	})
}
