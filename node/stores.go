package node

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/datadir"
	"github.com/oncelog/oncelog/node/internal/consensus"
	"github.com/oncelog/oncelog/node/internal/membership"
	"github.com/oncelog/oncelog/node/internal/metrics"
	"github.com/oncelog/oncelog/node/internal/remedy"
	"github.com/oncelog/oncelog/node/raftlog"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// openStores opens the store and the Raft log, and checks that they belong to this node.
func (n *Node) openStores() (err error) {
	if n.config.DiskReserve == 0 {
		_, reserve, err := datadir.DiskSpace(n.config.DataDir)
		if err != nil {
			return err
		}
		n.config.DiskReserve = int64(reserve)
	}
	own := n.dir.Identity()
	if err := checkParts(n.config.DataDir, own.ClusterID); err != nil {
		return err
	}
	callbacks := raftlog.Options{Fail: n.fail, Lost: n.noteLoss, AnnounceJournal: n.dir.AnnounceJournal}
	callbacks.BeginWrite, callbacks.EndWrite = n.writes.Begin, n.writes.End
	if n.group, err = openStores(n.config, own, n.metrics, callbacks, n.onCall.usage.Add); err != nil {
		return err
	}
	n.undo = append(n.undo, n.group.CloseStores)
	if err := membership.Recover(n.group, n.config.DataDir, n.dir); err != nil {
		return err
	}
	if err := n.group.LoadMembers(); err != nil {
		return err
	}
	return membership.CheckOnlyVoter(n.group)
}

// settleLog prepares the Raft log for Raft. It deletes what a crash has left, so it must follow the checks that
// can stop a start.
func (n *Node) settleLog() error {
	g := n.group
	if err := g.Log.Reconcile(); err != nil {
		return err
	}
	// The node still stops if no other voter has its entries. So unless Raft needed the log to be dropped,
	// the records after a gap stay until there is a leader.
	if g.Log.Gap() == nil {
		return g.Log.RecoverJournal()
	}
	return nil
}

// noteLoss restricts this node's vote, because its Raft log has lost something.
func (n *Node) noteLoss(committed store.RaftPosition, evidence error) error {
	n.config.Logger.Error("this node may have lost entries that it had acknowledged: "+
		"it can't vote until it has caught up with the others; check its disk", "evidence", evidence)
	return membership.NoteLoss(n.dir, committed)
}

// checkParts returns an error if part of a node's data is missing. A node without a cluster may not
// have any data yet.
func checkParts(dir string, cluster uuid.UUID) error {
	for _, part := range []string{"store", raftlog.File} {
		path := filepath.Join(dir, part)
		info, err := os.Stat(path)
		if err == nil && !info.IsDir() && info.Size() == 0 {
			err = fmt.Errorf("%s is empty", path)
		}
		if err != nil && cluster != uuid.Nil {
			return remedy.Included(fmt.Errorf("%w: the node belongs to cluster %s and has lost part of its data; "+
				"start it again with an empty directory, and keep this one until the others have all events: %w",
				oncelog.ErrCorrupt, cluster, err))
		}
	}
	return nil
}

// openStores opens the store with its state machine, and the Raft log. It completes the log's
// options, whose Fail is also called if the store fails later.
func openStores(
	c Config, own datadir.Identity, m *metrics.Metrics, log raftlog.Options, onSkipped func(uint32, oncelog.SkippedUsage),
) (g *consensus.Group, err error) {
	fail := log.Fail
	g = &consensus.Group{Self: own.NodeID, Logger: c.Logger, StorePath: filepath.Join(c.DataDir, "store"), Fail: fail}
	defer func() {
		if err != nil {
			err = errors.Join(err, g.CloseStores())
		}
	}()
	_, tables := shareOfFiles(openFiles())
	options := store.Options{
		OpenTables:    tables,
		CacheBytes:    c.CacheBytes,
		KeyCacheBytes: c.KeyCacheBytes,
		RowCacheBytes: c.RowCacheBytes,
		FilterBytes:   c.FilterBytes,
		MemTableBytes: c.MemTableBytes,
		Index:         c.Index,
		Columns:       c.Columns,
		DiskReserve:   uint64(c.DiskReserve),
		Logger:        c.Logger.With("component", "store"),
		OnError:       fail,
		OnStall:       m.Stalls.Record,
		OnSkipped:     onSkipped,
	}
	c.store(&options)
	if g.Store, err = store.Open(g.StorePath, options); err != nil {
		return g, err
	}
	if g.FSM, err = raftfsm.New(g.Store, fail); err != nil {
		return g, err
	}
	g.Truncation = raftlog.NewTruncation(c.SnapshotBytes, c.TrailingBytes)
	log.Written, log.Took, log.Applied = g.Truncation.Append, m.LogWritten, g.Store.Applied
	log.Disk, log.Journal = c.disk, c.journal
	log.JournalDrained = !own.MayHaveJournal()
	if g.Log, err = raftlog.Open(c.DataDir, log); err != nil {
		return g, err
	}
	if err := g.Log.Claim(own.NodeID, own.ClusterID); err != nil {
		return g, err
	}
	applied := g.Store.Applied().Index
	cluster := g.FSM.Cluster()
	// A node can acknowledge events before it has recorded that it's a member. Its log then shows where the
	// store must have switched to its cluster.
	if own.MemberAt == 0 && cluster != uuid.Nil && cluster != own.ClusterID {
		if own.MemberAt, err = firstOpening(g.Log, own.ClusterID); err != nil {
			return g, err
		}
	}
	if !own.Owns(cluster, applied) {
		return g, fmt.Errorf("%w: its store belongs to cluster %s and its %s says %s; %s",
			ErrForeignDirectory, cluster, datadir.IdentityFile, own.ClusterID, replaceDirectory)
	}
	// A log that ends before the store may be damaged, and misleads no check, so it stays until settleLog. But entries
	// that contradict the store must go now. They were never committed, and could name the wrong members.
	last, err := g.Log.LastIndex()
	if err != nil || last < applied {
		return g, err
	}
	if err := g.Log.Reconcile(); err != nil {
		return g, err
	}
	return g, g.Truncation.Seed(g.Log, applied)
}

// firstOpening returns the index of the log's first command that opens a term of a cluster, or 0.
func firstOpening(log raft.LogStore, cluster uuid.UUID) (uint64, error) {
	first, err := log.FirstIndex()
	if err != nil {
		return 0, err
	}
	last, err := log.LastIndex()
	if err != nil {
		return 0, err
	}
	for index := max(first, 1); index <= last; index++ {
		var entry raft.Log
		if err := log.GetLog(index, &entry); err != nil {
			return 0, err
		}
		c, err := raftfsm.Decode(entry.Data) // Raft's own entries aren't commands
		if err == nil && c.Kind == raftfsm.KindOpen && c.Cluster == cluster {
			return index, nil
		}
	}
	return 0, nil
}
