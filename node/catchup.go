package node

import "github.com/oncelog/oncelog/node/internal/catchup"

// newTracker returns the part that keeps entries of the Raft log for members that are behind, and for backups.
func (n *Node) newTracker() *catchup.Tracker {
	return &catchup.Tracker{
		Group: n.group, Cluster: n.asCluster(), Disk: n.disk, Dir: n.config.DataDir, Backup: n.neededForBackup,
		MaxBytes: n.config.CatchUpBytes, Logger: n.config.Logger.With("component", "catch-up"),
	}
}
