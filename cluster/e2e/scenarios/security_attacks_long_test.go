//go:build long

package scenarios

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/poll"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/node/rpc"
	"github.com/oncelog/oncelog/node/security"
	"github.com/oncelog/oncelog/node/transport"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// attacker can reach the nodes' ports, and knows everything that GET /cluster returns.
type attacker struct {
	view oncelog.Cluster
	// guessed has the credentials of another cluster's secret, or is nil for plain text.
	guessed *security.Credentials
}

// errKeptOut means that a node doesn't let the attacker in.
var errKeptOut = errors.New("kept out")

func (a *attacker) leader() oncelog.Member {
	for _, m := range a.view.Nodes {
		if m.Name == a.view.Leader {
			return m
		}
	}
	return oncelog.Member{}
}

func (a *attacker) follower() oncelog.Member {
	for _, m := range a.view.Nodes {
		if m.Name != a.view.Leader {
			return m
		}
	}
	return oncelog.Member{}
}

// dial connects to a node's Raft port, and claims to be the member with the id as.
func (a *attacker) dial(ctx context.Context, to oncelog.Member, kind transport.Kind, as string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", to.RaftAddr)
	if err != nil {
		return nil, err
	}
	_ = conn.SetDeadline(time.Now().Add(20 * time.Second))
	if a.guessed != nil {
		config, _ := a.guessed.NodeTLS()
		config = config.Clone()
		config.InsecureSkipVerify = true // An attacker doesn't care who responds.
		conn = tls.Client(conn, config)
	}
	h := transport.Handshake{Kind: kind, Cluster: uuid.MustParse(a.view.ID), Target: uuid.MustParse(to.ID), Dialer: uuid.MustParse(as)}.Encode()
	_, err = conn.Write(h[:])
	var answer [transport.AnswerSize]byte
	if err == nil {
		_, err = io.ReadFull(conn, answer[:])
	}
	if err != nil || answer[5] != byte(transport.Accepted) {
		_ = conn.Close()
		return nil, fmt.Errorf("%w: answer %d, %v", errKeptOut, answer[5], err) //nolint:errorlint // Only for the log.
	}
	return conn, nil
}

// streams lets the attacker use Raft's own transport.
type streams struct {
	attacker *attacker
	to       oncelog.Member
	closed   chan struct{}
}

func (s *streams) Accept() (net.Conn, error) {
	<-s.closed
	return nil, net.ErrClosed
}

func (s *streams) Close() error {
	close(s.closed)
	return nil
}

func (*streams) Addr() net.Addr { return &net.TCPAddr{} }

func (s *streams) Dial(raft.ServerAddress, time.Duration) (net.Conn, error) {
	return s.attacker.dial(context.Background(), s.to, transport.KindRaft, s.attacker.leader().ID)
}

// appendEntries sends one of Raft's requests to a node, and claims to be the leader.
func (a *attacker) appendEntries(to oncelog.Member, request *raft.AppendEntriesRequest) (response raft.AppendEntriesResponse, err error) {
	t := raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream: &streams{a, to, make(chan struct{})}, MaxPool: 1, MaxRPCsInFlight: 1, Timeout: 20 * time.Second, MsgpackUseNewTimeFormat: true,
	})
	defer func() { _ = t.Close() }()
	leader := a.leader()
	request.RPCHeader = raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(leader.ID), Addr: []byte(transport.ServerAddress(leader.ID, leader.RaftAddr, ""))}
	err = t.AppendEntries(raft.ServerID(to.ID), "x", request, &response)
	return response, err
}

// callAs makes a call to a node, and claims to be another member.
func (a *attacker) callAs(ctx context.Context, as, to oncelog.Member, m rpc.Method, body []byte) error {
	client := rpc.NewClient(func(ctx context.Context, _ uuid.UUID) (net.Conn, error) {
		return a.dial(ctx, to, transport.KindCalls, as.ID)
	})
	defer func() { _ = client.Close() }()
	_, err := client.Post(ctx, uuid.MustParse(to.ID), m, body)
	return err
}

// guarded returns nil if a node has read the attacker's request and refused it. The guard that
// refuses it also protects the cluster from broken nodes, which have the secret.
func guarded(err error) error {
	switch {
	case err == nil:
		return errors.New("the node did what the attacker asked for")
	case strings.Contains(err.Error(), errKeptOut.Error()):
		return err
	}
	return nil
}

// forgedBatch returns a command with one event that claims to come from a node.
func forgedBatch(as string, run, number uint64, payload string) []byte {
	event := store.AppendRecord(nil, &oncelog.Event{Topic: "forged", EventID: as, Source: "attacker", Timestamp: time.Now(), Payload: []byte(payload)})
	return raftfsm.EncodePublish(raftfsm.Batch{
		Session: raftfsm.SessionID{Node: uuid.MustParse(as), Run: run}, Number: number, OldestOpen: number, Events: 1,
	}, event)
}

// attacks damage a cluster that has no secret, or would damage it without a guard. Each returns nil
// if it did damage, or if the guard refused it.
var attacks = map[string]func(context.Context, *attacker, *cluster.Cluster) error{
	// A follower gets and applies an entry that no other node has.
	"an entry that only one node has": func(ctx context.Context, a *attacker, c *cluster.Cluster) error {
		command := forgedBatch(a.follower().ID, 1<<60, 1, "{}")
		raftfsm.Stamp(command, time.Now().UnixNano())
		last := a.follower().AppliedIndex
		response, err := a.appendEntries(a.follower(), &raft.AppendEntriesRequest{
			Term: a.view.Term, PrevLogEntry: last, PrevLogTerm: a.view.Term, LeaderCommitIndex: last + 1,
			Entries: []*raft.Log{{Index: last + 1, Term: a.view.Term, Type: raft.LogCommand, Data: command}},
		})
		if err != nil || !response.Success {
			return fmt.Errorf("the node has not taken the entry: %w", err)
		}
		return c.Await(ctx, "the follower to have the event", func(ctx context.Context) error {
			for _, err := range c.Node(a.follower().Name).Client().Events(ctx, oncelog.Query{Topics: []string{"forged"}}, oncelog.Stale) {
				return err
			}
			return errors.New("it is not there")
		})
	},
	// After the greatest term, no further election is possible.
	"the greatest term": func(_ context.Context, a *attacker, c *cluster.Cluster) error {
		response, err := a.appendEntries(a.follower(), &raft.AppendEntriesRequest{Term: math.MaxUint64})
		if err == nil && response.Term != math.MaxUint64 {
			err = fmt.Errorf("the node has term %d", response.Term)
		}
		// These nodes can't stop in order. A leader that stops starts an election, whose term would wrap
		// around to 0, and a node fails rather than lower its term.
		for i := 0; i < len(c.Nodes()) && err == nil; i++ {
			err = c.Nodes()[i].Kill()
		}
		return err
	},
	// A batch with the greatest numbers ends a node's session, so the node can never publish again.
	"the end of a session": func(ctx context.Context, a *attacker, c *cluster.Cluster) error {
		victim := a.follower()
		batch := forgedBatch(victim.ID, math.MaxUint64, math.MaxUint64, "{}")
		if err := a.callAs(ctx, victim, a.leader(), rpc.MethodForward, batch); err != nil {
			return err
		}
		if _, err := c.Node(victim.Name).Client().Publish(ctx, rig.Event("after", "the attack")); err == nil {
			return errors.New("the node still publishes")
		}
		return nil
	},
	// An entry far ahead that can't be decoded would make the node fail, and fail again at each
	// start.
	"a poisoned entry": func(_ context.Context, a *attacker, _ *cluster.Cluster) error {
		_, err := a.appendEntries(a.follower(), &raft.AppendEntriesRequest{
			Term:    a.view.Term,
			Entries: []*raft.Log{{Index: a.follower().AppliedIndex + 100, Term: a.view.Term, Type: raft.LogConfiguration, Data: []byte{0xc1}}},
		})
		return guarded(err)
	},
	// This payload would add an event that doesn't exist to responses.
	"a record that no client could publish": func(ctx context.Context, a *attacker, _ *cluster.Cluster) error {
		batch := forgedBatch(a.follower().ID, 1<<60, 1, `{}},{"id":99,"topic":"forged"`)
		return a.callAs(ctx, a.follower(), a.leader(), rpc.MethodForward, batch)
	},
	// The follower is told that the leader's Raft port is elsewhere. Anyone who listens there could
	// acknowledge events that aren't stored anywhere.
	"a hijacked address": func(ctx context.Context, a *attacker, c *cluster.Cluster) error {
		const elsewhere = "127.0.0.1:9"
		leader, follower := a.leader(), a.follower()
		conn, err := new(net.Dialer).DialContext(ctx, "udp", follower.GossipAddr)
		if err != nil {
			return err
		}
		defer func() { _ = conn.Close() }()
		if _, err := conn.Write(aliveMessage(leader, a.view.ID, elsewhere)); err != nil {
			return err
		}
		for range 100 {
			view, err := c.Node(follower.Name).Client().Cluster(ctx)
			if err != nil {
				return err
			}
			for _, m := range view.Nodes {
				if m.RaftAddr == elsewhere {
					return nil
				}
			}
			time.Sleep(poll.Interval)
		}
		return fmt.Errorf("%w: %s has the true address of %s", errKeptOut, follower.Name, leader.Name)
	},
}

// aliveMessage returns one of memberlist's messages, in MessagePack. It says that a member is alive
// and has another Raft port. It uses the greatest incarnation, so the member can't refute it.
func aliveMessage(m oncelog.Member, cluster, raftAddr string) []byte {
	meta := []byte{1, 0, 0, 0}
	for _, field := range []string{m.ID, m.Name, cluster, m.HTTPAddr, raftAddr, "x"} {
		meta = append(append(meta, byte(len(field))), field...)
	}
	addr := netip.MustParseAddrPort(m.GossipAddr)
	text := func(s string) string { return "\xda" + string([]byte{byte(len(s) >> 8), byte(len(s))}) + s }
	const alive, mapOf6 = "\x04", "\x86"
	return []byte(alive + mapOf6 +
		text("Incarnation") + "\xce\xff\xff\xff\xff" +
		text("Node") + text(m.ID) +
		text("Addr") + text(string(addr.Addr().AsSlice())) +
		text("Port") + "\xcd" + string([]byte{byte(addr.Port() >> 8), byte(addr.Port())}) +
		text("Meta") + text(string(meta)) +
		text("Vsn") + text("\x01\x05\x02\x00\x00\x00"))
}

// Anyone who reaches the ports of a cluster without a secret can destroy it. With a secret, the
// same attacks must fail, both in plain text and with another cluster's secret.
func TestAttacksNeedTheSecret(t *testing.T) {
	viewOf := func(t *testing.T, c *cluster.Cluster) oncelog.Cluster {
		t.Helper()
		// An attack needs the log's last index, so the leader's own entry must not arrive after the view.
		require.NoError(t, c.Await(t.Context(), "the record of the members' versions", func(context.Context) error {
			for _, n := range c.Nodes() {
				if count, err := rig.CountLogged(n, `the members know" members=3`); count > 0 || err != nil {
					return err
				}
			}
			return errors.New("no node has written it")
		}))
		_, err := c.Nodes()[0].Client().Publish(t.Context(), rig.Event("before", "the attack"))
		require.NoError(t, err)
		stats, err := c.WaitCaughtUp(t.Context())
		require.NoError(t, err)
		// A node's knowledge of the others is up to a second old.
		require.NoError(t, c.Await(t.Context(), "the nodes to be seen level", func(context.Context) error {
			for _, m := range membersOf(t, c).Nodes {
				if m.AppliedIndex != stats[0].AppliedIndex {
					return fmt.Errorf("%s is seen at %d", m.Name, m.AppliedIndex)
				}
			}
			return nil
		}))
		return membersOf(t, c)
	}
	for name, attack := range attacks {
		t.Run(name, func(t *testing.T) {
			c := rig.Processes(t)
			require.NoError(t, attack(t.Context(), &attacker{view: viewOf(t, c)}, c))
		})
	}
	c := securedProcesses(t)
	view := viewOf(t, c)
	guessed, err := security.Open(security.Config{Secrets: security.Secrets{security.New()}}, slog.New(slog.DiscardHandler))
	require.NoError(t, err)
	for name, attack := range attacks {
		for how, credentials := range map[string]*security.Credentials{"in plain text": nil, "with another secret": guessed} {
			err := attack(t.Context(), &attacker{view, credentials}, c)
			require.Error(t, err, "%s, %s", name, how)
			t.Logf("%s, %s: %v", name, how, err)
		}
	}
	for _, n := range c.Nodes() {
		_, err := n.Client().Publish(t.Context(), rig.Event("after", n.Name()))
		require.NoError(t, err)
	}
	requireMembers(t, c, view)
	require.NoError(t, c.Check(t.Context()))
}
