package node

import (
	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/internal/pace"
	"github.com/oncelog/oncelog/node/rpc"
)

// newPace returns the part that compares this node's speed with that of the other voters.
func (n *Node) newPace() *pace.Watch {
	probes, reports := rpc.NewClient(n.dialer.DialCalls), rpc.NewClient(n.dialer.DialCalls)
	n.undo = append(n.undo, probes.Close, reports.Close)
	return pace.New(pace.Config{
		Self: n.group.Self, Scale: n.config.paceScale(), Group: n.group, Disk: n.writes, Probes: probes, Reports: reports,
		MayLead: n.mayLead, Copied: n.copied, NameOf: n.cluster.NameOf,
		IsWaiting:       func() bool { return n.proposer.PendingBytes() > 0 },
		DisableHandover: n.config.DisableSlowHandover, Logger: n.config.Logger,
	})
}

// maxUnapplied is how far a successor's store may be behind its log. A new leader serves nobody until it has caught up.
const maxUnapplied = 128

// mayLead reports whether this node could take over, and wouldn't have to hand leadership right back.
func (n *Node) mayLead() bool {
	if n.running.Err() != nil || n.guard.Err(oncelog.ErrUnavailable) != nil || n.dir.Identity().Regression != nil {
		return false
	}
	if losesVote := n.config.NonVoting || n.config.MaxVoters > 0 && n.isStopping.Load(); losesVote {
		return false
	}
	isUpToDate := n.group.CommitIndex() <= n.group.Store.Applied().Index+maxUnapplied
	return isUpToDate && n.disk.Err() == nil && n.group.Store.Damage() == nil
}

// copied adds up the progress of all copies of the store that nodes are getting.
func (n *Node) copied() (progress float64) {
	for _, a := range n.monitor.Answers() {
		if a.Copy != nil {
			progress += a.Copy.Done
		}
	}
	return progress
}

// IsSlow reports whether clients should prefer other nodes. They can't avoid a slow leader. Nobody measures
// a non-voting node, but it's meant for distant places.
func (s service) IsSlow() bool { return (s.config.NonVoting || s.pace.IsSlow()) && !s.IsLeader() }
