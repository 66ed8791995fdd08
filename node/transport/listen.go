package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/uuid"

	"github.com/oncelog/oncelog/internal/loglimit"
	"github.com/oncelog/oncelog/internal/sleep"
	"github.com/oncelog/oncelog/node/datadir"
	"github.com/oncelog/oncelog/node/security"
)

// handshakeTimeout limits the duration of a handshake, on both sides.
const handshakeTimeout = 5 * time.Second

// acceptPause is the pause after a failed accept. The usual cause is too many open files, which may
// be temporary.
const acceptPause = 100 * time.Millisecond

// maxPending limits the connections with a pending handshake. Nodes send their handshake
// immediately, so their connections are always among the newest.
const maxPending = 256

// Listener accepts connections from other nodes. It responds to each handshake and passes the
// connection to the Streams for its kind.
type Listener struct {
	// Raft, Calls and Copies accept the connections of the three kinds.
	Raft, Calls, Copies *Streams

	listener    net.Listener
	dir         *datadir.Dir
	credentials *security.Credentials
	logger      *slog.Logger
	// pending contains the connections whose handshake isn't complete.
	pending *Streams

	// Each of these limits the log messages about one kind of event.
	failedAccepts, rejections, otherClusters loglimit.Limiter

	// mistaken is the last connection from another cluster that was meant for another node.
	mistaken atomic.Pointer[Mistaken]

	// Close ends closing, and then waits for done: the accept loop and the handshakes in progress.
	closing context.Context
	close   context.CancelFunc
	done    sync.WaitGroup
}

// Listen starts accepting connections from listener, which Close closes. addr is the host:port that
// other nodes use to reach it. credentials is nil if the cluster has no secret.
func Listen(
	listener net.Listener, addr string, dir *datadir.Dir, credentials *security.Credentials, logger *slog.Logger,
) *Listener {
	closing, cancel := context.WithCancel(context.Background())
	own := dir.Identity()
	l := &Listener{
		Raft:        NewStreams(string(ServerAddress(own.NodeID.String(), addr, own.Name))),
		Calls:       NewStreams(addr),
		Copies:      NewStreams(addr),
		pending:     NewStreams(addr),
		listener:    listener,
		dir:         dir,
		credentials: credentials,
		logger:      logger,
		closing:     closing,
		close:       cancel,
	}
	l.pending.maxPerNode = maxPending
	l.done.Go(l.accept)
	return l
}

// Mistaken describes a connection that was meant for another node. The dialer's cluster believes
// that this node's address belongs to one of its members.
type Mistaken struct {
	Cluster uuid.UUID
	At      time.Time
}

// Mistaken returns the last such connection from a member of another cluster, or the zero Mistaken.
func (l *Listener) Mistaken() Mistaken {
	if m := l.mistaken.Load(); m != nil {
		return *m
	}
	return Mistaken{}
}

// Close stops accepting and closes all connections. It can be called more than once.
func (l *Listener) Close() error {
	l.close()
	err := l.listener.Close()
	if errors.Is(err, net.ErrClosed) {
		err = nil
	}
	// Close these before waiting, or a silent connection would delay the stop by handshakeTimeout.
	err = errors.Join(err, l.pending.Close())
	l.done.Wait()
	return errors.Join(err, l.Raft.Close(), l.Calls.Close(), l.Copies.Close())
}

func (l *Listener) accept() {
	for {
		conn, err := l.listener.Accept()
		if err == nil {
			// Register the connection before the next one is accepted. Otherwise, the order in
			// pending would depend on which goroutine runs first. The dialer isn't known yet, so all pending
			// connections share one id, and with it one limit.
			if pending, ok := l.pending.Track(conn, uuid.Max); ok {
				l.done.Go(func() { l.serve(conn, pending.(*stream)) })
			} else {
				_ = conn.Close()
			}
			continue
		}
		if l.closing.Err() != nil {
			return
		}
		if notLogged, ok := l.failedAccepts.Allow(logInterval); ok {
			l.logger.Error("Raft port: accept failed", "error", err, "more_before", notLogged)
		}
		sleep.For(l.closing, acceptPause)
	}
}

// serve performs the handshake, and then passes the connection on or closes it. pending is the
// connection's entry in l.pending.
func (l *Listener) serve(conn net.Conn, pending *stream) {
	conn, streams, from, err := l.handshake(conn)
	l.pending.forget(pending)
	if err != nil {
		if notLogged, ok := l.rejections.Allow(logInterval); ok {
			l.logger.Warn("Raft port: connection rejected",
				"from", conn.RemoteAddr().String(), "error", err, "more_before", notLogged)
		}
		_ = conn.Close()
		return
	}
	if !streams.Hand(l.closing, conn, from) {
		_ = conn.Close()
	}
}

// handshake reads the handshake and responds to it. It returns the connection that the caller must
// use or close, the streams that it belongs to, and the node that dialed.
func (l *Listener) handshake(conn net.Conn) (_ net.Conn, _ *Streams, _ uuid.UUID, err error) {
	_ = conn.SetDeadline(time.Now().Add(handshakeTimeout))
	encrypted := false
	if l.credentials != nil {
		if conn, encrypted, err = encryptAsServer(conn, l.credentials); err != nil {
			return conn, nil, uuid.Nil, err
		}
	}
	var raw [HandshakeSize]byte
	if _, err := io.ReadFull(conn, raw[:]); err != nil {
		return conn, nil, uuid.Nil, fmt.Errorf("%w: %w", errBadHandshake, explainTLS(err))
	}
	answer, streams := badHandshake, (*Streams)(nil)
	h, err := DecodeHandshake(raw)
	switch {
	case err != nil && raw[0] == tlsHandshakeRecord:
		err = errHasSecret
	case err != nil: // the response stays badHandshake
	case !encrypted && !l.credentials.Insecure():
		answer, err = needsSecret, errNoSecret
	default:
		answer, streams = l.check(h)
		err = answer.err()
	}
	reply := answer.Encode()
	if _, werr := conn.Write(reply[:]); werr != nil && err == nil {
		err = werr
	}
	if errors.Is(err, errHasSecret) {
		// Read the rest, because the other node would otherwise get a reset instead of the
		// response.
		_, _ = io.Copy(io.Discard, conn)
	}
	if err != nil {
		return conn, nil, uuid.Nil, err
	}
	return conn, streams, h.Dialer, conn.SetDeadline(time.Time{})
}

// check returns the response to a handshake, and the connection's streams if it is accepted.
//
// A node without a cluster joins the cluster of the first Raft connection that it gets. That is
// safe because the dialer must know this node's id, and Raft dials only the nodes in its
// configuration.
func (l *Listener) check(h Handshake) (Answer, *Streams) {
	own := l.dir.Identity()
	switch {
	case h.Group != 0:
		return unknownGroup, nil
	case h.Target == uuid.Nil && h.Kind == KindCalls && h.Cluster == uuid.Nil: // a stranger asks which node this is
		return Accepted, l.Calls
	case h.Target != own.NodeID:
		// This node may be that cluster's member with a new disk, and must not found a second cluster
		// then.
		if h.Cluster != uuid.Nil && h.Cluster != own.ClusterID {
			l.mistaken.Store(&Mistaken{Cluster: h.Cluster, At: time.Now()})
		}
		return wrongTarget, nil
	case h.Kind == KindCalls:
		// Either side may have no cluster, because founding and joining one take calls.
		if h.Cluster != uuid.Nil && own.ClusterID != uuid.Nil && h.Cluster != own.ClusterID {
			return wrongCluster, nil
		}
		return Accepted, l.Calls
	case h.Kind == KindCopy:
		if h.Cluster == uuid.Nil || h.Cluster != own.ClusterID {
			return wrongCluster, nil
		}
		return Accepted, l.Copies
	case h.Kind != KindRaft:
		return unknownKind, nil
	case h.Cluster == uuid.Nil: // unlike calls, Raft's requests only come from nodes with a cluster
		return wrongCluster, nil
	}
	if err := l.dir.Join(h.Cluster); err != nil {
		if notLogged, ok := l.otherClusters.Allow(logInterval); ok {
			l.logger.Warn("Raft port: stream of another cluster",
				"cluster", h.Cluster.String(), "error", err, "more_before", notLogged)
		}
		return wrongCluster, nil
	}
	return Accepted, l.Raft
}

// logInterval is the minimum time between two log messages about the same kind of event.
const logInterval = 10 * time.Second
