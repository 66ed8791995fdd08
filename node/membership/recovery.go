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

	"github.com/oncelog/oncelog/node/consensus"
	"github.com/oncelog/oncelog/node/datadir"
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
)

// Recover applies the recovery file, if there is one. It appends the configuration in the file to
// the Raft log, and the next leader commits it like any other. The survivors then form a cluster
// with a new id, so that the lost nodes can't take part if they come back. If the node crashes
// before Recover is done, the file is still there, and the next start applies it again.
//
// Recover doesn't use raft.RecoverCluster, which could lose acknowledged events here, and leave two
// survivors with different logs (docs/decisions.md).
func Recover(g *consensus.Group, dir string, identity *datadir.Dir) error {
	path := filepath.Join(dir, recoveryFile)
	c, err := readPeers(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	next, former := uuid.Nil, []string(nil)
	if err == nil {
		next, former, err = rewriteMembers(g, c, identity.Identity())
	}
	if err == nil {
		err = awaitSurvivors(identity, c)
	}
	if err == nil {
		err = g.Log.AcceptLoss()
	}
	if err == nil {
		err = identity.Recover(next, former)
	}
	// The file goes last, because it's what makes the next start repeat an interrupted recovery.
	if err == nil {
		err = os.Rename(path, filepath.Join(dir, recoveredFile))
	}
	if err == nil {
		err = datadir.SyncDir(dir)
	}
	if err != nil {
		return fmt.Errorf("%w by %s: %w", ErrRecovery, path, err)
	}
	g.Logger.Warn("RECOVERED by "+recoveryFile+": "+
		"this node's log is the truth from now on, whatever other nodes have acknowledged",
		"file", path, "now", recoveredFile, "cluster", next.String(), "servers", fmt.Sprintf("%+v", c.Servers))
	return nil
}

// awaitSurvivors keeps this node from voting until it knows where the other survivors' logs end (see
// loss.go). A majority of them could otherwise elect a leader without the only survivor that has an
// acknowledged entry.
func awaitSurvivors(identity *datadir.Dir, c raft.Configuration) error {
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

// rewriteMembers appends a configuration to the log, unless it is already there because of a crash.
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
	// A second entry would raise the term again, and this log would outrank survivors that have more.
	alreadyAppended := end.last.Type == entry.Type && string(end.last.Data) == string(entry.Data)
	if alreadyAppended {
		return next, former, nil
	}
	// Store the term first, because no entry may have a later term than Raft's current one. A
	// recovery with another file may have stored an even later term before it crashed.
	if err := g.Log.RaiseTerm(entry.Term); err != nil {
		return next, nil, err
	}
	return next, former, g.Log.StoreLogs([]*raft.Log{entry})
}

// recoveryTerm returns the term of the configuration entry that a recovery appends to a log. last
// is the term of the log's last entry so far. The new term is much higher, and elections never
// reach it.
//
// With the same recovery file, all survivors add the same number to last, so the log that was the
// most up to date still is. With different files, they add different numbers. Otherwise, Raft would
// mistake their entries for the same one, because it only compares index and term.
func recoveryTerm(last uint64, c raft.Configuration) uint64 {
	return last + 1<<32 + uint64(store.Checksum(raft.EncodeConfiguration(c)))
}

// logEnd is what a recovery must know about the end of this node's log, including entries that
// aren't applied yet.
type logEnd struct {
	// last is the last entry. If only the store has it, only its index and term are known.
	last raft.Log
	// known contains the servers of the applied configuration and of all later ones.
	known []raft.Server
	// cluster is the id of the log's cluster, as written by the last leader when it opened its
	// term.
	cluster uuid.UUID
}

func endOfLog(g *consensus.Group) (end logEnd, err error) {
	applied := g.Store.Applied()
	end = logEnd{
		last:  raft.Log{Index: applied.Index, Term: applied.Term},
		known: g.FSM.Configuration().Servers, cluster: g.FSM.Cluster(),
	}
	last, err := g.Log.LastIndex()
	if err != nil {
		return end, err
	}
	// Begin with the applied entry itself: if it's the last one, rewriteMembers needs its contents.
	for index := applied.Index; index <= last; index++ {
		var entry raft.Log
		switch err := g.Log.GetLog(index, &entry); {
		case errors.Is(err, raft.ErrLogNotFound) && index == applied.Index:
			continue // the log was truncated up to the applied index
		case err != nil:
			return end, err
		}
		end.last = entry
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
