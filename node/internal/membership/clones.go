package membership

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"

	"github.com/oncelog/oncelog/gossip"
	"github.com/oncelog/oncelog/node/internal/consensus"
	"github.com/oncelog/oncelog/node/rpc"
	"github.com/oncelog/oncelog/node/transport"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// ErrCloned means that another process has this node's id, because one data directory is a copy of
// the other. Both processes would vote, and Raft would count two votes.
var ErrCloned = errors.New("the data directory is a copy of another node's")

// yieldTimeout is how long a clone can take to stop.
const yieldTimeout = 10 * time.Second

// Twin makes sure that if two processes have this node's id, one of them stops. This can happen
// when someone copies a data directory, moves it without removing the old one, or starts it
// elsewhere as a test.
//
// A node searches for its clone at its own address in Raft's configuration, and at the address where
// gossip has seen its id. The two processes then compare their logs, and the one that is behind
// stops.
type Twin struct {
	Group  *consensus.Group
	Gossip *gossip.Gossip
	Dialer *transport.Dialer
	// Addr is this node's address for other nodes.
	Addr string
	// Process is a random id of this process.
	Process uuid.UUID
	Fail    func(error)
}

// Claim describes a process to another process with the same node id.
type Claim struct {
	Process uuid.UUID          `json:"process"`
	Addr    string             `json:"addr"`
	Last    store.RaftPosition `json:"last"`
	// Home is true if the process runs at the node's address in Raft's configuration.
	Home bool `json:"home"`
}

// outranks reports whether c keeps running and other must stop. The process with the later log
// wins, or else the one at the node's usual address.
func (c Claim) outranks(other Claim) bool {
	return cmp.Or(
		c.Last.Compare(other.Last),
		trueFirst(other.Home, c.Home),
		cmp.Compare(c.Process.String(), other.Process.String()), // so that exactly one of the two wins
	) > 0
}

func (t *Twin) claim() (Claim, error) {
	last, err := t.Group.Log.LastEntry()
	home, _ := t.home()
	return Claim{Process: t.Process, Addr: t.Addr, Last: last, Home: home == t.Addr}, err
}

// home returns this node's address in Raft's configuration, or false if it has none.
func (t *Twin) home() (string, bool) {
	own := raft.ServerID(t.Group.Self.String())
	for _, s := range t.Group.Members().Servers {
		if addr := transport.HostPort(s.Address); s.ID == own && addr != "" {
			return addr, true
		}
	}
	return "", false
}

// Serve serves MethodTwin. It returns this process's own claim, and stops the node if the other
// process outranks it.
func (t *Twin) Serve(_ context.Context, other Claim) (Claim, error) {
	own, err := t.claim()
	// A process can reach itself under another address.
	if err == nil && other.Process != own.Process && other.outranks(own) {
		t.Fail(t.errYields(own, other))
	}
	return own, err
}

// errYields explains why this process stops.
func (t *Twin) errYields(own, other Claim) error {
	log := "the same log"
	if other.Last != own.Last {
		log = fmt.Sprintf("a later log, up to entry %d where this one has %d", other.Last.Index, own.Last.Index)
	}
	return fmt.Errorf("%w: node %s also runs at %s, with %s; this process stops; to start another node here, "+
		"use an empty directory, and keep this one until you know that the other has all its events",
		ErrCloned, t.Group.Self, other.Addr, log)
}

// errNoClaim is returned for a process with this node's id that doesn't support MethodTwin, because
// it runs an earlier version.
var errNoClaim = errors.New("it makes no claim")

// Check searches for a clone before this node takes part in the cluster. If this process must stop,
// it returns an ErrCloned. If the clone must stop, Check waits until it has.
func (t *Twin) Check(ctx context.Context) error {
	for _, addr := range t.addrs() {
		yields, err := t.arbitrate(ctx, addr)
		// A process of an earlier version never yields, so this process must.
		if errors.Is(err, errNoClaim) {
			return fmt.Errorf("%w: node %s runs at %s; start with a directory of its own",
				ErrCloned, t.Group.Self, addr)
		}
		if err != nil {
			return err
		}
		// Until the clone has stopped, both processes could vote.
		for deadline := time.Now().Add(yieldTimeout); yields && t.Dialer.Answers(t.Group.Self, addr); {
			if time.Now().After(deadline) {
				return fmt.Errorf("%w: the process at %s has an older copy and does not stop: "+
					"stop it, and start this one again", ErrCloned, addr)
			}
			time.Sleep(rpc.RetryPause)
		}
	}
	return nil
}

// look searches for a clone while the node runs. If this process must stop, it returns an ErrCloned.
// Unlike Check, it ignores a clone that makes no claim.
func (t *Twin) look(ctx context.Context) error {
	for _, addr := range t.addrs() {
		if _, err := t.arbitrate(ctx, addr); err != nil && !errors.Is(err, errNoClaim) {
			return err
		}
	}
	return nil
}

// addrs returns the addresses where a clone could be running.
func (t *Twin) addrs() (addrs []string) {
	if home, ok := t.home(); ok && home != t.Addr {
		addrs = append(addrs, home)
	}
	if clone, ok := t.Gossip.Twin(); ok && clone.RaftAddr != t.Addr && !slices.Contains(addrs, clone.RaftAddr) {
		addrs = append(addrs, clone.RaftAddr)
	}
	return addrs
}

// arbitrate requests the claim of the process with this node's id at an address. It reports whether
// there is such a process and it must stop. If this process must stop instead, arbitrate returns an
// ErrCloned.
func (t *Twin) arbitrate(ctx context.Context, addr string) (yields bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, consensus.RoundTimeout)
	defer cancel()
	own, err := t.claim()
	if err != nil {
		return false, err
	}
	var other Claim
	err = callAt(ctx, t.Dialer, addr, t.Group.Self, rpc.MethodTwin, own, &other)
	switch {
	case errors.Is(err, rpc.ErrNotSent), errors.Is(err, rpc.ErrNoReply):
		return false, nil // no process with this id, or one that hasn't started yet
	case err != nil:
		return false, errNoClaim
	case other.Process == own.Process:
		return false, nil // this process, at another address
	case other.outranks(own):
		return false, t.errYields(own, other)
	}
	return true, nil
}
