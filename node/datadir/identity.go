package datadir

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"time"

	"github.com/google/uuid"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/internal/remedy"
)

// IdentityFile is the name of the file that contains the node's identity.
const IdentityFile = "node.json"

// The versions of a directory. Up to 0.7.0, programs refuse any but the first, and change nothing.
const (
	identityVersion = 1
	// journalVersion means that the Raft log may have a journal.
	journalVersion = 2
)

// Identity is the content of the identity file.
type Identity struct {
	Version int       `json:"version"`
	NodeID  uuid.UUID `json:"node_id"`
	Name    string    `json:"name"`
	// TakesAnyName is set between [AllowAnyName] and the node's first start.
	TakesAnyName bool `json:"takes_any_name,omitempty"`
	// ClusterID is uuid.Nil until the node belongs to a cluster.
	//
	// Invariant: once set, only a recovery changes it.
	ClusterID uuid.UUID `json:"cluster_id"`
	// ClusterName is the cluster's human-readable name, or "". Once set, it never changes.
	ClusterName string `json:"cluster_name,omitempty"`
	// Recovered contains the clusters that this node has recovered after they lost their majority.
	// ClusterID is the cluster that continues them.
	Recovered []uuid.UUID `json:"recovered,omitempty"`
	// Former contains the addresses of members of earlier clusters that were excluded by a restore
	// or a recovery. These members may come back.
	Former []string `json:"former,omitempty"`
	// Lineage decides whether the log may accept events.
	Lineage Lineage `json:"lineage,omitzero"`
	// Run counts the starts of the node.
	Run uint64 `json:"run"`
	// Founding is only set on the node that bootstraps a cluster, from its decision until Raft's
	// first configuration is on its disk. It contains all nodes of the new cluster.
	Founding []Founder `json:"founding,omitempty"`
	// MemberAt is an applied index at which the node was a member, or 0 if it was never a member.
	MemberAt uint64 `json:"member_at,omitempty"`
	// Regression is set while entries that the node had acknowledged are missing from its disk.
	Regression *LogRegression `json:"forgotten,omitempty"`
	// DiffersAt is a log entry at which the node's copy differed from the majority's, or 0. The
	// directory then can't be opened. Only a person who has verified this copy should reset it.
	DiffersAt uint64 `json:"differs_at,omitempty"`
	// Left is set when the node leaves its cluster, and stays set. If the reason was a recovery,
	// Successor is the cluster that continued without this node.
	Left      bool       `json:"left,omitempty"`
	Successor *uuid.UUID `json:"successor,omitempty"`
	// StartsOver is set together with Left while the node deletes its files. See [Dir.StartOver].
	StartsOver bool `json:"starts_over,omitempty"`
	// OnlyJoins is set on a node that has started over. Its cluster exists, so it must never found one.
	OnlyJoins bool `json:"only_joins,omitempty"`
	// Movable lists the members that had the setting max-voters when they last responded. Earlier versions drop it.
	Movable []uuid.UUID `json:"movable,omitempty"`
	// Backups is only for the node's metrics. Earlier versions drop it, which does no harm.
	Backups BackupReports `json:"backups,omitzero"`
	// Exports has the same for each export, by its name.
	Exports map[string]BackupReports `json:"exports,omitempty"`
	// Audit has the latest changes through this node's API, newest first. Earlier versions drop it too.
	Audit []oncelog.AuditedChange `json:"audit,omitempty"`
}

// BackupReports records when a node last heard that a nightly backup was saved, and that one failed.
// A zero time means never.
type BackupReports struct {
	Saved  time.Time `json:"saved,omitzero"`
	Failed time.Time `json:"failed,omitzero"`
}

// LogRegression describes what a node has acknowledged but no longer knows, because its disk was
// reset to an older state, or its Raft log is damaged.
type LogRegression struct {
	// Term and Index are the position of the last entry that was on the node's disk.
	Term  uint64 `json:"term"`
	Index uint64 `json:"index"`
	// Voted is the last term in which the node may have voted.
	Voted uint64 `json:"voted"`
	// Unbounded means that the node may have lost more than that, and doesn't know how much yet.
	Unbounded bool `json:"unbounded,omitempty"`
	// Intact means that the node has lost nothing itself. It has survived a recovery, and restricts its
	// vote because another survivor may have more. Only messages depend on it.
	Intact bool `json:"intact,omitempty"`
}

// Founder is one of the first nodes of a new cluster.
type Founder struct {
	ID   uuid.UUID `json:"id"`
	Name string    `json:"name"`
	Addr string    `json:"raft_addr"`
}

// MayHaveJournal reports whether the Raft log may have a journal. In a stopped node, a crash has left it.
func (s Identity) MayHaveJournal() bool { return s.Version == journalVersion }

func (s *Identity) remember(former []string) {
	all := slices.Concat(s.Former, former)
	slices.Sort(all)
	s.Former = slices.Compact(all)
}

// Session returns a new session number for this run. Later runs have higher numbers. The lower half
// is random, so that a node and a copy of its directory don't share a session. The state machine
// then rejects one of them.
func (s Identity) Session() uint64 { return s.Run<<32 | uint64(rand.Uint32()) }

// Outrun makes sure that the next session is later than last.
func (s *Identity) Outrun(last uint64) { s.Run = max(s.Run, last>>32) + 1 }

// checkName returns an [ErrForeign] if the identity in dir belongs to a node with another name.
func (s Identity) checkName(dir, name string) error {
	if s.Name == name || s.TakesAnyName {
		return nil
	}
	return fmt.Errorf("%w: %s belongs to node %q, not %q; start with that name, or in another directory",
		ErrForeign, dir, s.Name, name)
}

// checkClusterName returns an [ErrForeign] if the node's cluster has another human-readable name.
func (s Identity) checkClusterName(dir, name string) error {
	if name == "" || s.ClusterName == "" || s.ClusterName == name {
		return nil
	}
	return fmt.Errorf("%w: %s belongs to the cluster named %q, not %q; "+
		"to work with a copy of its events, restore a backup", ErrForeign, dir, s.ClusterName, name)
}

// Cluster returns the cluster's id as text, or "" if the node doesn't belong to a cluster.
func (s Identity) Cluster() string {
	if s.ClusterID == uuid.Nil {
		return ""
	}
	return s.ClusterID.String()
}

// Owns reports whether a store that belongs to a cluster and has applied the entries up to an index
// can be this node's store. After a recovery, the store switches to the new cluster when it applies
// the next leader's first command. A new node applies the entries of the old cluster before it
// becomes a member.
func (s Identity) Owns(cluster uuid.UUID, applied uint64) bool {
	isJoining := applied < s.MemberAt || s.MemberAt == 0
	return cluster == uuid.Nil || cluster == s.ClusterID || isJoining || slices.Contains(s.Recovered, cluster)
}

// Outvoted returns the error for a node whose copy differs from the majority's at a log entry. Such
// a node must not run, because its events can't be trusted, and it may have a vote.
func Outvoted(entry uint64) error {
	return remedy.Included(fmt.Errorf(
		"log entry %d: %w: this node's copy differs from the one that a majority of the nodes has: "+
			"keep the data directory if you want to find out why, and start with an empty one; "+
			"the node gets a whole copy then",
		entry, oncelog.ErrCorrupt))
}

// checkUsable returns an error if the data in dir must not be used anymore.
func checkUsable(dir string, own Identity) error {
	if own.StartsOver {
		return nil // Open deletes the data
	}
	if own.DiffersAt != 0 {
		return fmt.Errorf("%s: %w", dir, Outvoted(own.DiffersAt))
	}
	return CheckLeft(dir, own)
}

// ErrLeft means that the directory's node has left its cluster. The node can't join again, but its
// data is still readable.
var ErrLeft = errors.New("the node has left its cluster")

// CheckLeft returns an [ErrLeft] if the node in dir has left its cluster.
func CheckLeft(dir string, own Identity) error {
	if !own.Left {
		return nil
	}
	if own.Successor != nil {
		return fmt.Errorf("%w %s: it was given up by a recovery (peers.json), and the others continued as cluster %s; "+
			"keep %s if it may have events that they lack, and start with an empty data directory to take part",
			ErrLeft, own.ClusterID, *own.Successor, dir)
	}
	return fmt.Errorf("%w %s: %s cannot be used again; to take part, start with an empty data directory",
		ErrLeft, own.ClusterID, dir)
}

// readIdentity reads an identity file. The file's version applies to the whole directory, because
// the file is read before anything else.
func readIdentity(path string) (s Identity, err error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return s, fmt.Errorf("identity: %w", err)
	}
	if s, err = decodeIdentity(data); err != nil {
		return s, fmt.Errorf("%w: %s: %w: %w", ErrForeign, path, oncelog.ErrCorrupt, err)
	}
	switch {
	case s.Version != identityVersion && s.Version != journalVersion:
		return s, fmt.Errorf("%w: %s has version %d; this program knows versions %d and %d; "+
			"if a later version has run here, start the program that wrote it; "+
			"otherwise, the file is damaged: start the node with an empty directory",
			ErrForeign, path, s.Version, identityVersion, journalVersion)
	case s.NodeID == uuid.Nil:
		return s, fmt.Errorf("%w: %w: %s has no node id", ErrForeign, oncelog.ErrCorrupt, path)
	}
	return s, nil
}
