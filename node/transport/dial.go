package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"

	"github.com/oncelog/oncelog/gossip"
	"github.com/oncelog/oncelog/internal/sleep"
	"github.com/oncelog/oncelog/node/datadir"
	"github.com/oncelog/oncelog/node/security"
)

// errUnknownAddress means that neither gossip nor Raft's configuration contains an address of the
// node.
var errUnknownAddress = errors.New("no address is known for the node")

// Dialer connects to nodes by their ids. It first tries the address known to gossip, and then the
// one in Raft's configuration.
type Dialer struct {
	// Dir provides this node's identity for the handshake.
	Dir *datadir.Dir
	// AsStranger omits the cluster from the handshake, as a new node does. Nodes of other clusters
	// then also accept calls.
	AsStranger bool
	// Credentials encrypt the connections. They are nil if the cluster has no secret.
	Credentials *security.Credentials
	Gossip      *gossip.Gossip
	// Configuration returns the last configuration of Raft that this node knows.
	Configuration func() raft.Configuration
	// Network, if set, replaces the system's network.
	Network gossip.Network
}

// Dial connects to a node at the first of its addresses where it responds. If there is none, Dial
// returns the error for the newest address.
func (d *Dialer) Dial(ctx context.Context, id uuid.UUID, kind Kind) (net.Conn, error) {
	addrs, err := d.addrs(id)
	if err != nil {
		return nil, err
	}
	return d.dialAny(ctx, id, addrs, kind)
}

// DialCalls connects to a node for calls.
func (d *Dialer) DialCalls(ctx context.Context, id uuid.UUID) (net.Conn, error) {
	return d.Dial(ctx, id, KindCalls)
}

// ServerAddr implements [raft.ServerAddressProvider].
func (d *Dialer) ServerAddr(id raft.ServerID) (raft.ServerAddress, error) {
	node, err := uuid.Parse(string(id))
	if err != nil {
		return "", fmt.Errorf("%w %q: %w", errUnknownAddress, id, err)
	}
	// Raft asks before each request, so avoid decoding the configuration, which takes time.
	if m, ok := d.Gossip.Lookup(string(id)); ok && m.RaftAddr != "" {
		return ServerAddress(string(id), m.RaftAddr, ""), nil
	}
	addrs, err := d.addrs(node)
	if err != nil {
		return "", err
	}
	return ServerAddress(string(id), addrs[0], ""), nil
}

// addrs returns the host:port addresses of a node, newest first. If it returns no error, there is
// at least one address.
func (d *Dialer) addrs(id uuid.UUID) (addrs []string, err error) {
	if m, ok := d.Gossip.Lookup(id.String()); ok && m.RaftAddr != "" {
		addrs = append(addrs, m.RaftAddr)
	}
	for _, s := range d.Configuration().Servers {
		if addr := HostPort(s.Address); string(s.ID) == id.String() && !slices.Contains(addrs, addr) {
			addrs = append(addrs, addr)
		}
	}
	if len(addrs) == 0 {
		return nil, fmt.Errorf("%w %s", errUnknownAddress, id)
	}
	return addrs, nil
}

// addrTimeout limits the attempt at one address if there is another one to try.
const addrTimeout = time.Second

// dialAny connects to a node at the first of addrs where it responds. If there is none, it returns
// the error for the first address.
func (d *Dialer) dialAny(ctx context.Context, target uuid.UUID, addrs []string, kind Kind) (net.Conn, error) {
	var first error
	for i, addr := range addrs {
		attempt, cancel := ctx, context.CancelFunc(func() {})
		// A machine that is off doesn't respond at all, and would use up the time for the other
		// addresses.
		if i < len(addrs)-1 {
			attempt, cancel = context.WithTimeout(ctx, attemptTimeout(ctx))
		}
		conn, err := d.DialAddr(attempt, target, addr, kind)
		cancel()
		if err == nil {
			return conn, nil
		}
		if first == nil {
			first = err
		}
	}
	return nil, first
}

// attemptTimeout returns addrTimeout, or half of ctx's remaining time if that is less.
func attemptTimeout(ctx context.Context) time.Duration {
	if deadline, ok := ctx.Deadline(); ok {
		return min(addrTimeout, time.Until(deadline)/2)
	}
	return addrTimeout
}

// DialAddr connects to the node target at addr and performs the handshake. The error is an
// [ErrRefused] if a node responded there but rejected the connection.
func (d *Dialer) DialAddr(ctx context.Context, target uuid.UUID, addr string, kind Kind) (net.Conn, error) {
	conn, err := d.dialAddr(ctx, target, addr, kind, d.Credentials != nil)
	// A running cluster gets its secret by rolling restarts. Until they are done, some nodes have none.
	if errors.Is(err, errNoTLS) && d.Credentials.Insecure() {
		return d.dialAddr(ctx, target, addr, kind, false)
	}
	return conn, err
}

func (d *Dialer) dialAddr(
	ctx context.Context, target uuid.UUID, addr string, kind Kind, encrypted bool,
) (_ net.Conn, err error) {
	socket, err := d.connect(ctx, addr)
	if err != nil {
		return nil, err
	}
	conn := socket
	defer func() {
		if err != nil {
			_ = conn.Close()
		}
	}()
	// Reads and writes ignore ctx, so closing the socket is what interrupts them.
	stop := context.AfterFunc(ctx, func() { _ = socket.Close() })
	defer stop()
	_ = socket.SetDeadline(time.Now().Add(handshakeTimeout))
	if encrypted {
		config, accepted := d.Credentials.NodeTLS()
		if conn, err = handshakeTLS(accepted, tls.Client(conn, config)); err != nil {
			return nil, fmt.Errorf("node %s at %s: %w", target, addr, err)
		}
	}
	own := d.Dir.Identity()
	if d.AsStranger {
		own.ClusterID = uuid.Nil
	}
	handshake := Handshake{Kind: kind, Cluster: own.ClusterID, Target: target, Dialer: own.NodeID}.Encode()
	if _, err := conn.Write(handshake[:]); err != nil {
		return nil, err
	}
	var reply [AnswerSize]byte
	if _, err := io.ReadFull(conn, reply[:]); err != nil {
		// In TLS 1.3, a client only learns with its first read that the server has rejected its
		// certificate.
		return nil, fmt.Errorf("node %s at %s gave no answer: %w", target, addr, explainTLS(err))
	}
	answer, err := decodeAnswer(reply)
	if err != nil {
		return nil, fmt.Errorf("node %s at %s: %w", target, addr, err)
	}
	if err := answer.err(); err != nil {
		return nil, fmt.Errorf("node %s at %s: %w", target, addr, err)
	}
	if !stop() { // ctx has just ended, so the socket is being closed
		return nil, context.Cause(ctx)
	}
	return conn, conn.SetDeadline(time.Time{})
}

func (d *Dialer) connect(ctx context.Context, addr string) (net.Conn, error) {
	if d.Network != nil {
		return d.Network.DialContext(ctx, "tcp", addr)
	}
	return new(net.Dialer).DialContext(ctx, "tcp", addr)
}

// Listens reports whether a program listens at an address, even if it's too busy to respond: the
// kernel accepts connections for it.
func (d *Dialer) Listens(ctx context.Context, addr string, timeout time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	conn, err := d.connect(ctx, addr)
	if err != nil {
		return false
	}
	_ = conn.Close()
	return true
}

// ProcessEnded reports whether err, returned by a dial, shows that the node's process has ended:
// its port refused or reset the connection, or a proxy in front of it closed the connection. If the
// process is only paused, or the network is interrupted, the dial times out instead.
func ProcessEnded(err error) bool {
	return slices.ContainsFunc([]error{syscall.ECONNREFUSED, syscall.ECONNRESET, io.EOF}, func(e error) bool {
		return errors.Is(err, e)
	})
}

// Answers reports whether the node target responds at addr within handshakeTimeout.
func (d *Dialer) Answers(target uuid.UUID, addr string) bool {
	ctx, cancel := context.WithTimeout(context.Background(), handshakeTimeout)
	defer cancel()
	conn, err := d.DialAddr(ctx, target, addr, KindCalls)
	if err != nil {
		return false
	}
	_ = conn.Close()
	return true
}

// An address in Raft's configuration has the form "id@host:port name". The handshake needs the id.
// The id also makes addresses unique if a new node has replaced a dead one, because Raft rejects
// two servers with the same address. The name is included because gossip forgets the names of dead
// nodes.
const (
	idSeparator   = "@"
	nameSeparator = " "
)

// ServerAddress returns the address of a node for Raft's configuration.
func ServerAddress(id, hostPort, name string) raft.ServerAddress {
	return raft.ServerAddress(id + idSeparator + hostPort + nameSeparator + name)
}

// HostPort returns the part of a Raft address that can be dialed. The id may be missing, for
// example if a person wrote the address.
func HostPort(address raft.ServerAddress) string {
	id, rest, found := strings.Cut(string(address), idSeparator)
	if !found {
		rest = id
	}
	addr, _, _ := strings.Cut(rest, nameSeparator)
	return addr
}

// NameIn returns the node's name in a Raft address, or "" if the address doesn't contain one.
func NameIn(address raft.ServerAddress) string {
	_, name, _ := strings.Cut(string(address), nameSeparator)
	return name
}

// RaftLayer lets Raft's network transport use the Raft port.
type RaftLayer struct {
	*Streams
	Dialer *Dialer
}

var _ raft.StreamLayer = RaftLayer{}

// RedialPause is the time between two attempts to dial a node.
const RedialPause = 100 * time.Millisecond

// Dial implements [raft.StreamLayer]. It retries until the time is up or the node rejects the
// connection. If it returned the first error, Raft would wait up to 10 s before the next attempt,
// even if the node is back much earlier. Each attempt looks up the node's addresses again, in case
// the node returns at another address. Dial ends as soon as the streams are closed, because a
// stopping node would otherwise wait for machines that are off.
func (r RaftLayer) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	id, _, _ := strings.Cut(string(address), idSeparator)
	target, err := uuid.Parse(id)
	if err != nil {
		return nil, fmt.Errorf("%w %q: %w", errUnknownAddress, address, err)
	}
	ctx, cancel := context.WithTimeout(r.open, timeout)
	defer cancel()
	conn, err := r.redial(ctx, target, HostPort(address))
	if err != nil {
		// If the node is stopping, report that instead of the dial that it has interrupted.
		if cause := context.Cause(r.open); cause != nil {
			return nil, cause
		}
		return nil, err
	}
	tracked, ok := r.Track(conn, uuid.Nil)
	if !ok {
		_ = conn.Close()
		return nil, net.ErrClosed
	}
	return tracked, nil
}

// redial dials a node until it succeeds, ctx ends or the node rejects the connection. It uses the
// address known to Raft only if the dialer has none.
func (r RaftLayer) redial(ctx context.Context, target uuid.UUID, known string) (net.Conn, error) {
	for {
		addrs, err := r.Dialer.addrs(target)
		if err != nil {
			addrs = []string{known}
		}
		conn, err := r.Dialer.dialAny(ctx, target, addrs, KindRaft)
		if err == nil || errors.Is(err, ErrRefused) {
			return conn, err
		}
		if !sleep.For(ctx, RedialPause) {
			return nil, err
		}
	}
}
