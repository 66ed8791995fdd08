package node

import "github.com/oncelog/oncelog/node/internal/catchup"

// newKeeper returns the part that keeps entries of the Raft log for members that are behind, and for backups.
func (n *Node) newKeeper() *catchup.Keeper {
	return &catchup.Keeper{
		Group: n.group, Cluster: n.asCluster(), Disk: n.disk, Dir: n.config.DataDir, Backup: n.neededForBackup,
		MaxBytes: n.config.CatchUpBytes, Logger: n.config.Logger.With("component", "catch-up"),
	}
}
