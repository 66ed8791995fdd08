package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/google/uuid"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/internal/archive"
	"github.com/oncelog/oncelog/node/membership"
	"github.com/oncelog/oncelog/node/metrics"
	"github.com/oncelog/oncelog/node/shellwords"
)

const (
	// copierPoll is how soon the copier notices an erasure or many new entries.
	copierPoll = 100 * time.Millisecond
	// lastCopyTimeout bounds how long a stopping node copies its last entries.
	lastCopyTimeout = 8 * time.Second
)

// newCopier returns the part that copies the log to [Config.BackupTo], or nil without that setting.
func (n *Node) newCopier() *archive.Copier {
	c := n.config
	if c.BackupTo == nil {
		return nil
	}
	return archive.NewCopier(archive.Config{
		Log: copiedLog{n}, Place: c.BackupTo, ClusterName: n.dir.Identity().ClusterName, Dir: c.DataDir,
		Every: c.BackupEvery, Keep: c.BackupKeep, Poll: min(c.BackupEvery, copierPoll),
		Clock: c.Clock, Logger: c.Logger.With("component", "backup"),
	})
}

// backupReport returns nil if the node has no place.
func (n *Node) backupReport() *archive.Report {
	if n.copier == nil {
		return nil
	}
	r := n.copier.Report()
	if name := n.dir.Identity().ClusterName; name != n.config.ClusterName {
		r.Warnings = append(r.Warnings, fmt.Sprintf("set cluster-name to %q, or a node that has lost its disk "+
			"won't find these backups", name))
	}
	return &r
}

// neededForBackup returns the first entry that the next leader would need to continue the backups, or 0.
func (n *Node) neededForBackup() uint64 {
	if n.copier == nil {
		return 0
	}
	return n.copier.Report().Needed
}

// mayFound keeps nodes that have lost their disks from starting an empty log next to their backups.
func (n *Node) mayFound(ctx context.Context) (waiting string, err error) {
	c := n.config
	if c.BackupTo == nil {
		return "", nil
	}
	err = archive.CheckUnused(ctx, c.BackupTo, n.dir.Identity().ClusterName)
	if errors.Is(err, archive.ErrOccupied) {
		command := fmt.Sprintf("oncelog backup restore --from %s --data-dir %s --name %s",
			shellwords.Quote(c.BackupTo.String()), shellwords.Quote(c.DataDir), shellwords.Quote(c.Name))
		if c.ClusterName != "" {
			command += " --cluster-name " + shellwords.Quote(c.ClusterName)
		}
		return "", fmt.Errorf("%w, so this node doesn't start an empty one; for a new log, choose another backup-to or "+
			"cluster-name; to restore the old log, run: %s", err, command)
	}
	if errors.Is(err, archive.ErrContinuous) {
		return "", fmt.Errorf(`%w, and an empty log would hide them; restore them with "oncelog backup restore --from", `+
			"or choose another backup-to", err)
	}
	if err != nil {
		return fmt.Sprintf("access to the backups, which may have a log to restore: %v", err), nil
	}
	return "", nil
}

// copyTheRest copies the last entries of a node that stops normally. It returns an error if entries are left
// that no other member could copy.
func (n *Node) copyTheRest() error {
	if n.copier == nil || !errors.Is(context.Cause(n.running), oncelog.ErrClosed) {
		return nil
	}
	isAlone := len(n.group.Members().Servers) == 1
	if !isAlone && !n.copier.IsResponsible() {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), n.config.lastCopyTimeout)
	defer cancel()
	err := n.copier.Finish(ctx)
	if err == nil {
		return nil
	}
	if isAlone {
		return fmt.Errorf("%w; keep the data directory, because the next start copies them", err)
	}
	n.config.Logger.Warn("the next leader must copy the last changes", "error", err)
	return nil
}

// backupStatus sums up the reports of the members that responded in the last round.
func (n *Node) backupStatus(c *oncelog.Cluster, answers map[uuid.UUID]membership.Answer) *oncelog.BackupStatus {
	var members []archive.Member
	for _, m := range c.Nodes {
		id, _ := uuid.Parse(m.ID)
		a, ok := answers[id]
		if id == n.group.Self {
			a.Backup = n.backupReport() // the answer may be a second old
		}
		if ok && a.At.Equal(answers[n.group.Self].At) {
			members = append(members, archive.Member{Name: m.Name, Leads: m.Role == oncelog.Leader, Report: a.Backup})
		}
	}
	return archive.Summarize(members)
}

func scrapeBackupStatus(s metrics.Scrape, b *oncelog.BackupStatus) {
	if b == nil {
		return
	}
	s.Gauge("oncelog_backup_copied_through", "The position up to which the log is copied to backup-to.",
		float64(b.CopiedThrough))
	s.Gauge("oncelog_backup_lag_seconds", "The age of the oldest change that isn't copied to backup-to.", b.LagSeconds)
	s.Truth("oncelog_backup_problem", "1 while copying to backup-to keeps failing or lags behind, else 0.", b.Problem != "")
	s.Truth("oncelog_backup_warning", "1 while the status has a warning about backup-to, else 0.", b.Warning != "")
}
