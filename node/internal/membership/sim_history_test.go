package membership

import (
	"encoding/binary"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/node/raftlog"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// This file fills the disks of a simWorld, and damages them. It follows Raft's rules without running
// Raft, so that a seed always gives the same disks, and a history can end in the middle of an election.

// simHistory is what a node has done before the power failure.
type simHistory struct {
	term    uint64
	entries []*raft.Log
	// older is an earlier copy of raft.db. Since then, a leader may have added entries, or replaced some.
	older            []byte
	grown, truncated bool
}

func (h *simHistory) last() store.RaftPosition {
	e := h.entries[len(h.entries)-1]
	return store.RaftPosition{Term: e.Term, Index: e.Index}
}

func configurationOf(voters []*simNode) (c raft.Configuration) {
	for _, n := range voters {
		c.Servers = append(c.Servers, raft.Server{ID: raft.ServerID(n.id.String()), Address: n.address()})
	}
	return c
}

// found makes the first node the leader of term 2.
func (w *simWorld) found() {
	c := configurationOf(w.nodes)
	for _, n := range w.nodes {
		n.enter(1)
		n.store(&raft.Log{Index: 1, Term: 1, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(c)})
	}
	w.elect(w.nodes[0], w.nodes[1:])
	for range 2 { // a log that loses its last write still names its cluster
		w.propose(w.nodes[0], w.nodes[1:])
	}
	for _, n := range w.nodes {
		n.copyLog()
	}
}

// writeHistory adds entries and elections, each of which reaches only some of the nodes.
func (w *simWorld) writeHistory(random *rand.Rand) {
	someBut := func(but *simNode) []*simNode {
		return slices.DeleteFunc(slices.Clone(w.nodes), func(n *simNode) bool { return n == but || random.IntN(2) == 0 })
	}
	leader := w.nodes[0]
	for range 1 + random.IntN(4) {
		for i := random.IntN(4); i > 0 && w.leaders[leader.term] == leader; i-- {
			w.propose(leader, someBut(leader))
		}
		w.nodes[random.IntN(len(w.nodes))].copyLog()
		if n := w.nodes[random.IntN(len(w.nodes))]; random.IntN(4) > 0 && w.elect(n, someBut(n)) {
			leader = n
		}
	}
	if w.leaders[leader.term] == leader && random.IntN(2) == 0 { // the leader is cut off, and keeps writing
		others := slices.DeleteFunc(slices.Clone(w.nodes), func(n *simNode) bool { return n == leader })
		w.propose(leader, nil)
		w.elect(others[0], others[1:])
	}
}

// elect lets a candidate ask some voters, and reports whether it has won.
func (w *simWorld) elect(candidate *simNode, voters []*simNode) bool {
	term, votes := candidate.term+1, 0
	for _, n := range append([]*simNode{candidate}, voters...) {
		if n.term >= term {
			continue
		}
		if n.enter(term); candidate.last().Compare(n.last()) >= 0 {
			require.NoError(w.t, n.Group.Log.SetUint64([]byte("LastVoteTerm"), term))
			votes++
		}
	}
	if votes >= w.quorum() {
		w.leaders[term] = candidate
	}
	return votes >= w.quorum()
}

// propose appends an entry to a leader's log, and copies that log to some followers.
func (w *simWorld) propose(leader *simNode, followers []*simNode) {
	leader.store(&raft.Log{Index: leader.last().Index + 1, Term: leader.term, Data: raftfsm.EncodeOpen(w.cluster)})
	reached := []*simNode{leader}
	for _, n := range followers {
		if n.term > leader.term {
			continue
		}
		n.enter(leader.term)
		if i := slices.IndexFunc(n.entries, func(e *raft.Log) bool { return !slices.Contains(leader.entries, e) }); i >= 0 {
			require.NoError(w.t, n.Group.Log.DeleteRange(n.entries[i].Index, n.last().Index))
			n.entries, n.truncated = n.entries[:i], true
		}
		n.store(leader.entries[len(n.entries):]...)
		reached = append(reached, n)
	}
	if len(reached) >= w.quorum() {
		w.commits = append(w.commits, leader.last())
		for _, n := range reached[:w.quorum()] { // the others haven't heard yet
			n.Group.Log.NoteCommitted(leader.last())
		}
	}
}

func (n *simNode) enter(term uint64) {
	n.term = term
	require.NoError(n.t, n.Group.Log.RaiseTerm(term))
}

func (n *simNode) store(entries ...*raft.Log) {
	n.entries, n.grown = append(n.entries, entries...), true
	require.NoError(n.t, n.Group.Log.StoreLogs(entries))
}

// lastCommitOn returns the last committed entry that is still on the disk of one of these stopped nodes.
func (w *simWorld) lastCommitOn(nodes []*simNode) (last store.RaftPosition) {
	for _, n := range nodes {
		n.open()
		for _, c := range w.commits {
			if n.has(c) {
				last = later(last, c)
			}
		}
		n.closeFiles()
	}
	return last
}

// readLog returns the start of raft.db, which has all pages in use. The rest is megabytes of zeros.
func (n *simNode) readLog() []byte {
	f, err := os.Open(filepath.Join(n.path, raftlog.File))
	require.NoError(n.t, err)
	content := make([]byte, 32*os.Getpagesize())
	_, err = io.ReadFull(f, content)
	require.NoError(n.t, errors.Join(err, f.Close()))
	return content
}

func (n *simNode) writeLog(content []byte) {
	require.NoError(n.t, os.WriteFile(filepath.Join(n.path, raftlog.File), content, 0o600))
}

func (n *simNode) copyLog()        { n.older, n.grown, n.truncated = n.readLog(), false, false }
func (n *simNode) putBackLog()     { n.writeLog(n.older) }
func (n *simNode) tearNewestMeta() { n.tearMeta(true) }
func (n *simNode) tearOlderMeta()  { n.tearMeta(false) }

// tearMeta damages one of the two meta pages of raft.db. Without the newest one, the file loses its last
// write.
func (n *simNode) tearMeta(newest bool) {
	const versionAt = 64
	content := n.readLog()
	version, other := content[versionAt:], content[os.Getpagesize()+versionAt:]
	if newest == (binary.NativeEndian.Uint64(other) > binary.NativeEndian.Uint64(version)) {
		version = other
	}
	version[0] ^= 0xff // a single bit would be corrected
	n.writeLog(content)
}
