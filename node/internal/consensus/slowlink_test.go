package consensus

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/node/transport"
)

// slowLayer connects a leader to one follower, over a link that carries speed bytes per second.
type slowLayer struct {
	transport.RaftLayer
	follower *transport.Streams
	speed    int
}

func (l slowLayer) Dial(raft.ServerAddress, time.Duration) (net.Conn, error) {
	near, far := net.Pipe()
	s := &slowSocket{Conn: near, buffer: make(chan []byte, 64), closed: make(chan struct{})}
	go s.deliver(l.speed)
	l.follower.Hand(context.Background(), far, uuid.New())
	return s, nil
}

// slowSocket accepts up to 4 MiB immediately, as the kernel does, and delivers the data at the
// speed of the link.
type slowSocket struct {
	net.Conn
	buffer   chan []byte
	deadline time.Time
	once     sync.Once
	closed   chan struct{}
}

func (s *slowSocket) SetDeadline(t time.Time) error {
	s.deadline = t
	return s.SetReadDeadline(t)
}

func (s *slowSocket) Write(p []byte) (n int, err error) {
	for part := range slices.Chunk(slices.Clone(p), 64<<10) {
		select {
		case s.buffer <- part:
			n += len(part)
		case <-time.After(time.Until(s.deadline)):
			return n, os.ErrDeadlineExceeded
		}
	}
	return n, nil
}

func (s *slowSocket) deliver(speed int) {
	for {
		select {
		case part := <-s.buffer:
			time.Sleep(time.Duration(len(part)) * time.Second / time.Duration(speed))
			if _, err := s.Conn.Write(part); err != nil {
				return
			}
		case <-s.closed:
			return
		}
	}
}

func (s *slowSocket) Close() error {
	s.once.Do(func() { close(s.closed) })
	return s.Conn.Close()
}

// A follower is 32 MiB behind, which takes two requests. On the slow links, each request takes
// longer than transportTimeout, so the leader may have to repeat the first one.
func TestAFollowerCatchesUpOverASlowLink(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct{ speed, attempts int }{
		"100 MiB/s": {100 << 20, 2},
		"1 MiB/s":   {1 << 20, 3},
		"100 KiB/s": {100 << 10, 4},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				send, _ := newSlowLink(t, test.speed)
				attempts := 0
				for arrived := 0; arrived < 2; attempts++ {
					require.Less(t, attempts, test.attempts)
					if send() == nil {
						arrived++
					}
				}
			})
		})
	}
}

func TestALeaderNoticesSoonThatAFastLinkIsCut(t *testing.T) {
	testenv.SkipShort(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		send, cut := newSlowLink(t, 100<<20)
		require.NoError(t, send())
		cut()
		begin := time.Now()
		require.ErrorContains(t, send(), os.ErrDeadlineExceeded.Error())
		require.Less(t, time.Since(begin), transportTimeout+time.Second)
	})
}

// newSlowLink connects a leader to a follower. send sends a request of 16 MiB, and cut stops all
// responses.
func newSlowLink(t *testing.T, speed int) (send func() error, cut func()) {
	t.Helper()
	streams := transport.NewStreams("the follower")
	follower := raft.NewNetworkTransport(transport.RaftLayer{Streams: streams}, maxPool, transportTimeout, io.Discard)
	leader := raft.NewNetworkTransport(&slowLinkLayer{StreamLayer: slowLayer{
		transport.RaftLayer{Streams: transport.NewStreams("the leader")}, streams, speed,
	}}, maxPool, transportTimeout, io.Discard)
	ctx, cut := context.WithCancel(t.Context())
	go func() {
		for {
			select {
			case rpc := <-follower.Consumer():
				rpc.Respond(&raft.AppendEntriesResponse{Success: true}, nil)
			case <-ctx.Done():
				return
			}
		}
	}()
	t.Cleanup(func() {
		cut()
		leader.CloseStreams()
		require.NoError(t, errors.Join(leader.Close(), follower.Close()))
	})
	entry := &raft.Log{Index: 1, Term: 1, Data: make([]byte, 2<<20)}
	request := &raft.AppendEntriesRequest{Term: 1, Entries: slices.Repeat([]*raft.Log{entry}, maxAppendEntries)}
	return func() error {
		return leader.AppendEntries("the follower", "the follower", request, new(raft.AppendEntriesResponse))
	}, cut
}
