package transport

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"

	"github.com/oncelog/oncelog/httpapi/loglimit"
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
	// Raft and Calls accept the connections of the two kinds.
	Raft, Calls *Streams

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
	return errors.Join(err, l.Raft.Close(), l.Calls.Close())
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
		select {
		case <-time.After(acceptPause):
		case <-l.closing.Done():
		}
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

// These are the sizes of a handshake's two messages, in bytes.
const (
	HandshakeSize = 60
	AnswerSize    = 8
)

const handshakeVersion = 1

var handshakeMagic = [4]byte{'O', 'N', 'C', 'E'}

// Kind is the protocol that a connection uses after its handshake.
type Kind uint8

// The kinds of connection. 2 is reserved.
const (
	// KindRaft carries the protocol of Raft's network transport.
	KindRaft Kind = 1
	// KindCalls carries the frames of package rpc.
	KindCalls Kind = 3
)

// Handshake is the first message on a connection to a Raft port. It lets the receiving node reject
// a connection that comes from another cluster or is meant for another node, before Raft reads a
// single byte. The dialing node sends it.
type Handshake struct {
	Kind Kind
	// Group is the Raft group. There is only group 0.
	Group uint16
	// Cluster is uuid.Nil if the dialer doesn't belong to a cluster yet.
	Cluster uuid.UUID
	// Target is the node that the connection is meant for. A stranger can call any node by using
	// uuid.Nil.
	Target uuid.UUID
	// Dialer is the node that dials.
	Dialer uuid.UUID
}

// Encode returns the encoded handshake, in big-endian order:
//
//	 0  4    "ONCE"
//	 4  u8   version, 1
//	 5  u8   kind
//	 6  u16  group
//	 8  16   cluster
//	24  16   target
//	40  16   dialer
//	56  u32  CRC-32C of bytes 0 to 55
func (h Handshake) Encode() [HandshakeSize]byte {
	var b [HandshakeSize]byte
	copy(b[:], handshakeMagic[:])
	b[4], b[5] = handshakeVersion, byte(h.Kind)
	binary.BigEndian.PutUint16(b[6:], h.Group)
	copy(b[8:], h.Cluster[:])
	copy(b[24:], h.Target[:])
	copy(b[40:], h.Dialer[:])
	binary.BigEndian.PutUint32(b[56:], crc32.Checksum(b[:56], castagnoli))
	return b
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

var errBadHandshake = errors.New("bad handshake")

// DecodeHandshake decodes a handshake. It returns an error if b isn't the result of
// [Handshake.Encode] in the same version.
func DecodeHandshake(b [HandshakeSize]byte) (Handshake, error) {
	switch {
	case [4]byte(b[:4]) != handshakeMagic:
		return Handshake{}, fmt.Errorf("%w: it begins with %q", errBadHandshake, b[:4])
	case b[4] != handshakeVersion:
		return Handshake{}, fmt.Errorf("%w: version %d; this program knows version %d",
			errBadHandshake, b[4], handshakeVersion)
	case binary.BigEndian.Uint32(b[56:]) != crc32.Checksum(b[:56], castagnoli):
		return Handshake{}, fmt.Errorf("%w: wrong checksum", errBadHandshake)
	}
	return Handshake{
		Kind:    Kind(b[5]),
		Group:   binary.BigEndian.Uint16(b[6:]),
		Cluster: uuid.UUID(b[8:24]),
		Target:  uuid.UUID(b[24:40]),
		Dialer:  uuid.UUID(b[40:56]),
	}, nil
}

// Answer is the response to a handshake: [Accepted], or the reason for a rejection.
type Answer uint8

// Accepted keeps the connection open. After any other answer, the node closes the connection.
const Accepted Answer = 0

// These are the reasons for a rejection.
const (
	badHandshake Answer = iota + 1
	wrongCluster
	wrongTarget
	unknownKind
	unknownGroup
	needsSecret
)

// Encode returns the encoded answer: "ONCE", the version, the answer and two zero bytes.
func (a Answer) Encode() [AnswerSize]byte {
	var b [AnswerSize]byte
	copy(b[:], handshakeMagic[:])
	b[4], b[5] = handshakeVersion, byte(a)
	return b
}

func decodeAnswer(b [AnswerSize]byte) (Answer, error) {
	// The version isn't checked, so that a rejection by a node of another version can still be read.
	if [4]byte(b[:4]) != handshakeMagic {
		return 0, fmt.Errorf("%w: the answer begins with %q", errBadHandshake, b[:4])
	}
	return Answer(b[5]), nil
}

// ErrRefused means that a node responded to the handshake but rejected the connection.
var ErrRefused = errors.New("the Raft port rejected the connection")

// err returns nil for Accepted, and otherwise an ErrRefused that names the reason.
func (a Answer) err() error {
	switch a {
	case Accepted:
		return nil
	case badHandshake:
		return fmt.Errorf("%w: it doesn't know version %d of the Raft port's protocol; "+
			"both nodes need the same version of oncelog", ErrRefused, handshakeVersion)
	case wrongCluster:
		return fmt.Errorf("%w: that node belongs to another cluster", ErrRefused)
	case wrongTarget:
		return fmt.Errorf("%w: another node answers at that address", ErrRefused)
	case unknownKind, unknownGroup:
		return fmt.Errorf("%w: it does not carry such a stream", ErrRefused)
	case needsSecret:
		return fmt.Errorf("%w: it takes only nodes that have its cluster's secret", ErrRefused)
	default:
		return fmt.Errorf("%w: with answer %d", ErrRefused, a)
	}
}

// Streams is a [net.Listener] for the connections of one kind. Close also closes the connections
// that it has accepted or that were registered with Track, because Raft's network transport leaves
// some of them open.
type Streams struct {
	// Gone receives a value when the last connection from some node has ended.
	Gone chan struct{}

	// maxPerNode is the highest number of connections from one node.
	maxPerNode int
	addr       streamAddr
	accepted   chan net.Conn
	// open ends with Close. Its cause is net.ErrClosed.
	open context.Context
	end  context.CancelCauseFunc

	// mu guards conns, which lists the oldest connection first, and the end of open.
	mu    sync.Mutex
	conns []*stream
}

// streamAddr is the address that other nodes use to reach a listener. Raft needs it in the format
// of [ServerAddress].
type streamAddr string

// Network implements [net.Addr].
func (streamAddr) Network() string { return "tcp" }

// String implements [net.Addr].
func (a streamAddr) String() string { return string(a) }

// NewStreams returns streams whose Addr is addr.
func NewStreams(addr string) *Streams {
	s := &Streams{Gone: make(chan struct{}, 1), maxPerNode: maxStreams, addr: streamAddr(addr), accepted: make(chan net.Conn)}
	s.open, s.end = context.WithCancelCause(context.Background())
	return s
}

// Hand passes a connection from another node to Accept. If the streams are closed or ctx ends
// first, it returns false, and the caller must close conn.
func (s *Streams) Hand(ctx context.Context, conn net.Conn, from uuid.UUID) bool {
	tracked, ok := s.Track(conn, from)
	if !ok {
		return false
	}
	select {
	case s.accepted <- tracked:
		return true
	case <-s.open.Done():
	case <-ctx.Done():
	}
	_ = tracked.Close()
	return false
}

// Track registers a connection, so that Close also closes it, and returns the connection to use. It
// returns false if the streams are closed. from is the node that dialed, or uuid.Nil if this node
// did.
func (s *Streams) Track(conn net.Conn, from uuid.UUID) (net.Conn, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.open.Err() != nil {
		return nil, false
	}
	tracked := &stream{Conn: conn, streams: s, from: from}
	s.conns = append(s.conns, tracked)
	if from != uuid.Nil {
		s.limit(from)
	}
	return tracked, true
}

// maxStreams limits the connections of one kind from one node. Raft uses up to three at a time and
// keeps three more.
const maxStreams = 16

// limit closes the oldest connection from a node if the node has more than maxPerNode. The caller must
// hold mu.
func (s *Streams) limit(from uuid.UUID) {
	count := 0
	for i, c := range slices.Backward(s.conns) {
		if c.from != from {
			continue
		}
		if count++; count > s.maxPerNode {
			// Rejecting the newest instead would let silent connections lock the node out. This
			// bypasses c.Close, which needs mu.
			_ = c.Conn.Close()
			s.conns = slices.Delete(s.conns, i, i+1)
		}
	}
}

// forget unregisters a connection without closing it.
func (s *Streams) forget(c *stream) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.conns = slices.DeleteFunc(s.conns, func(other *stream) bool { return other == c })
	if c.from != uuid.Nil && !s.connected(c.from) {
		// One pending signal is enough, because the receiver uses Connected to find out who is gone.
		select {
		case s.Gone <- struct{}{}:
		default:
		}
	}
}

// Connected reports whether there is a connection that the node from has dialed.
func (s *Streams) Connected(from uuid.UUID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.connected(from)
}

// connected is like Connected. The caller must hold mu.
func (s *Streams) connected(from uuid.UUID) bool {
	return slices.ContainsFunc(s.conns, func(c *stream) bool { return c.from == from })
}

// HangUp closes the connections that the node from has dialed.
func (s *Streams) HangUp(from raft.ServerID) {
	id, err := uuid.Parse(string(from))
	if err != nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.conns {
		// The connection stays registered until its reader notices the error and closes it.
		if c.from == id {
			_ = c.Conn.Close()
		}
	}
}

// Accept implements [net.Listener].
func (s *Streams) Accept() (net.Conn, error) {
	select {
	case conn := <-s.accepted:
		return conn, nil
	case <-s.open.Done():
		return nil, net.ErrClosed
	}
}

// Close makes Accept return an error and closes all open connections. It can be called more than
// once.
func (s *Streams) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.end(net.ErrClosed)
	for _, c := range s.conns {
		_ = c.Conn.Close()
	}
	return nil
}

// Addr implements [net.Listener]. It returns the address that other nodes use to reach this one.
func (s *Streams) Addr() net.Addr { return s.addr }

// stream is a connection registered in Streams.
type stream struct {
	net.Conn
	streams *Streams
	from    uuid.UUID
}

// Dialer returns the node that dialed the connection, as named in the handshake, or uuid.Nil if
// this node did. Package rpc uses it to identify the caller to a call's handler.
func (c *stream) Dialer() uuid.UUID { return c.from }

// Close closes the connection.
func (c *stream) Close() error {
	c.streams.forget(c)
	return c.Conn.Close()
}

// logInterval is the minimum time between two log messages about the same kind of event.
const logInterval = 10 * time.Second

// CheckAddr returns an error if a node can't listen at addr, a host:port, or if others couldn't
// reach it there or at the advertised host.
func CheckAddr(addr, advertised string) error {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return err
	}
	if n, err := strconv.Atoi(port); err != nil || n < 0 || n > 65535 {
		return fmt.Errorf("port %q: must be 0 to 65535", port)
	}
	if advertised == "" && !Reachable(host) {
		return errors.New("other nodes can't connect to this address: " +
			"use the address of one interface, or set the advertise host")
	}
	return nil
}

// Reachable reports whether host identifies a single machine that others could connect to.
func Reachable(host string) bool {
	if ip, err := netip.ParseAddr(host); err == nil {
		return !ip.IsUnspecified()
	}
	// These characters mean a port or a bracketed address, not a host name.
	return host != "" && !strings.ContainsAny(host, ":[]")
}

// CheckFree returns an error if another program is listening on the TCP port of addr or, if udp is
// true, on its UDP port. what names the address in the error. CheckFree ignores other errors, which
// will occur again when the node listens there.
func CheckFree(what, addr string, udp bool) error {
	err := TryListen(context.Background(), addr, udp)
	if errors.Is(err, syscall.EADDRINUSE) {
		return fmt.Errorf("%s address %s: another program listens there; choose another port: %w",
			what, addr, syscall.EADDRINUSE)
	}
	return nil
}

// TryListen briefly listens at an address, on TCP and, if udp is true, on UDP.
func TryListen(ctx context.Context, addr string, udp bool) error {
	var lc net.ListenConfig
	l, err := lc.Listen(ctx, "tcp", addr)
	if err == nil {
		err = l.Close()
	}
	if err != nil || !udp {
		return err
	}
	packets, err := lc.ListenPacket(ctx, "udp", addr)
	if err != nil {
		return err
	}
	return packets.Close()
}
