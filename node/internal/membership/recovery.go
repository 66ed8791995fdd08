package membership

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"

	"github.com/oncelog/oncelog/internal/durable"
	"github.com/oncelog/oncelog/node/datadir"
	"github.com/oncelog/oncelog/node/internal/consensus"
	"github.com/oncelog/oncelog/node/transport"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// ErrRecovery means that a recovery file can't be applied. Nothing has changed.
var ErrRecovery = errors.New("the cluster cannot be recovered")

const (
	// recoveryFile lists the members of the recovered cluster. An operator puts it into the data
	// directory when a majority of the voters is permanently lost.
	recoveryFile = "peers.json"
	// recoveredFile is the file's name after it was applied.
	recoveredFile = "peers.info"
	// recoveryLeap is the least that a recovery adds to the term.
	recoveryLeap = 1 << 32
)

// Recover applies the recovery file, if there is one. It appends the configuration in the file to
// the Raft log, and the next leader commits it like any other. The survivors then form a cluster
// with a new id, so that the lost nodes can't take part if they come back. If the node crashes
// before Recover is done, the file is still there, and the next start applies it again.
//
// Recover doesn't use raft.RecoverCluster, which could lose acknowledged events here, and leave two
// survivors with different logs (README.md).
func Recover(g *consensus.Group, dir string, identity *datadir.Dir) error {
	path := filepath.Join(dir, recoveryFile)
	c, err := readPeers(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("%w by %s: %w", ErrRecovery, path, err)
	}
	if err := applyPeers(g, dir, identity, c); err != nil {
		return fmt.Errorf("%w by %s: %w", ErrRecovery, path, err)
	}
	g.Logger.Warn("RECOVERED by "+recoveryFile+": "+
		"this node's log is the truth from now on, whatever other nodes have acknowledged",
		"file", path, "now", recoveredFile, "cluster", identity.Identity().ClusterID.String(),
		"servers", fmt.Sprintf("%+v", c.Servers))
	return nil
}

// applyPeers takes the steps of a recovery. Each of them can be repeated, even with another configuration.
func applyPeers(g *consensus.Group, dir string, identity *datadir.Dir, c raft.Configuration) error {
	next, former, err := rewriteMembers(g, c, identity.Identity())
	if err != nil {
		return err
	}
	if err := withholdVotes(identity, c); err != nil {
		return err
	}
	if err := g.Log.AcceptLoss(); err != nil {
		return err
	}
	if err := identity.Recover(next, former); err != nil {
		return err
	}
	// The file goes last, because it's what makes the next start repeat an interrupted recovery.
	return durable.Rename(filepath.Join(dir, recoveryFile), filepath.Join(dir, recoveredFile))
}

// withholdVotes keeps this node from voting until it knows where the other survivors' logs end (see
// loss.go). A majority of them could otherwise elect a leader without the only survivor that has an
// acknowledged entry.
func withholdVotes(identity *datadir.Dir, c raft.Configuration) error {
	return identity.Update(func(s *datadir.Identity) {
		switch r := s.Regression; {
		case r != nil:
			// An earlier bound is useless: the recovery's term lifts even the shortest log above it.
			s.Regression = &datadir.LogRegression{Voted: r.Voted, Unbounded: true, Intact: r.Intact}
		case len(c.Servers) > 2: // with fewer, a leader needs every vote anyway
			s.Regression = &datadir.LogRegression{Unbounded: true, Intact: true}
		}
	})
}

// rewriteMembers appends a configuration to the log, in place of those from unfinished attempts.
// It returns the id of the recovered cluster, and the addresses of the members that the
// configuration excludes.
func rewriteMembers(
	g *consensus.Group, c raft.Configuration, own datadir.Identity,
) (next uuid.UUID, former []string, err error) {
	end, err := endOfLog(g)
	if err != nil {
		return next, nil, err
	}
	if own.ClusterID == uuid.Nil || end.last.Index == 0 || end.cluster == uuid.Nil {
		return next, nil, errors.New("this node holds nothing of a cluster yet; remove the file")
	}
	if err := completeMembers(c.Servers, end.known, own.NodeID); err != nil {
		return next, nil, err
	}
	// The excluded machines may return with the old log, so the Guard keeps calling their addresses.
	for _, k := range end.known {
		if !slices.ContainsFunc(c.Servers, func(s raft.Server) bool { return s.ID == k.ID }) {
			former = append(former, transport.HostPort(k.Address))
		}
	}
	next = raftfsm.Successor(end.cluster, c)
	entry := &raft.Log{
		Index: end.last.Index + 1, Term: recoveryTerm(end.last.Term, c),
		Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(c),
	}
	// If the log ends before the store, the entry would leave a gap.
	if err := g.Log.Reconcile(); err != nil {
		return next, nil, err
	}
	// Store the term first, because no entry may have a later term than Raft's current one.
	term := entry.Term
	if r := own.Regression; r != nil {
		// An earlier attempt may have had higher terms, and the node can't stand for election in those.
		term = max(term, r.Voted)
	}
	if err := g.Log.RaiseTerm(term); err != nil {
		return next, nil, err
	}
	// On top of an earlier attempt, the entry's term would rise twice, and this log would outrank survivors
	// that have more. The removed entries contain no events, and the store hasn't applied them.
	if end.attempts > 0 {
		if err := g.Log.DeleteRange(entry.Index, end.last.Index+end.attempts); err != nil {
			return next, nil, err
		}
	}
	err = g.Log.StoreLogs([]*raft.Log{entry})
	return next, former, err
}

// recoveryTerm returns the term of the configuration entry that a recovery appends to a log. last
// is the term of the log's last entry so far. The new term is much higher, and elections never
// reach it.
//
// With the same recovery file, all survivors add the same number to last, so the log that was the
// most up to date still is. With different files, they add different numbers. Otherwise, Raft would
// mistake their entries for the same one, because it only compares index and term.
func recoveryTerm(last uint64, c raft.Configuration) uint64 {
	return last + recoveryLeap + uint64(store.Checksum(raft.EncodeConfiguration(c)))
}

// logEnd is what a recovery must know about the end of this node's log, including entries that
// aren't applied yet.
type logEnd struct {
	// last is the last entry that must stay.
	last store.RaftPosition
	// attempts counts the entries after last. They are from recoveries that no leader has continued here.
	// There can be several, because versions up to 0.5.0 didn't remove them.
	attempts uint64
	// known contains the servers of the applied configuration and of all later ones.
	known []raft.Server
	// cluster is the id of the log's cluster, as written by the last leader when it opened its
	// term.
	cluster uuid.UUID
}

func endOfLog(g *consensus.Group) (end logEnd, err error) {
	applied := g.Store.Applied()
	end = logEnd{last: applied, known: g.FSM.Configuration().Servers, cluster: g.FSM.Cluster()}
	last, err := g.Log.LastIndex()
	if err != nil {
		return end, err
	}
	term := applied.Term
	for index := applied.Index + 1; index <= last; index++ {
		var entry raft.Log
		if err := g.Log.GetLog(index, &entry); err != nil {
			return end, err
		}
		// A leader's configuration has the term of the entry before it, because each term begins with a no-op.
		isAttempt := entry.Type == raft.LogConfiguration && entry.Term >= term+recoveryLeap
		term = entry.Term
		if isAttempt {
			end.attempts++
		} else {
			end.last = store.RaftPosition{Index: entry.Index, Term: entry.Term}
			end.attempts = 0
		}
		if entry.Type == raft.LogConfiguration {
			end.known = slices.Concat(end.known, raft.DecodeConfiguration(entry.Data).Servers)
		}
		c, err := raftfsm.Decode(entry.Data)
		if err == nil && entry.Type == raft.LogCommand && c.Kind == raftfsm.KindOpen {
			end.cluster = c.Cluster
		}
	}
	return end, nil
}

// completeMembers checks the servers in a recovery file, and adds their ids and names to their
// addresses. It accepts only known members, because a node with an empty directory could outvote
// the survivors, and acknowledged events would be lost.
func completeMembers(servers, known []raft.Server, self uuid.UUID) error {
	selfVotes := false
	for i := range servers {
		s := &servers[i]
		at := slices.IndexFunc(known, func(k raft.Server) bool { return k.ID == s.ID })
		if at < 0 {
			return fmt.Errorf("%s isn't a member that this node knows; "+
				"name survivors only, because new nodes join on their own", s.ID)
		}
		addr := transport.HostPort(s.Address)
		if _, _, err := net.SplitHostPort(addr); err != nil {
			return fmt.Errorf("%s: the address %q: %w", s.ID, s.Address, err)
		}
		s.Address = transport.ServerAddress(string(s.ID), addr, transport.NameIn(known[at].Address))
		selfVotes = selfVotes || string(s.ID) == self.String() && s.Suffrage == raft.Voter
	}
	if !selfVotes {
		return fmt.Errorf("it does not name this node, %s, as a voter", self)
	}
	return nil
}
