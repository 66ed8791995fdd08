package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/google/uuid"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/shellwords"
	"github.com/oncelog/oncelog/node/backup"
	"github.com/oncelog/oncelog/node/internal/archive"
	"github.com/oncelog/oncelog/node/internal/lineage"
	"github.com/oncelog/oncelog/node/internal/membership"
	"github.com/oncelog/oncelog/node/internal/metrics"
)

const (
	// copierPoll is how soon the copier notices an erasure or many new entries.
	copierPoll = 100 * time.Millisecond
	// lastCopyTimeout bounds how long a stopping node copies its last entries.
	lastCopyTimeout = 8 * time.Second
	// recordTimeout bounds the wait for each of a stopping node's last entries.
	recordTimeout = time.Second
)

// newCopier returns the part that copies the log to [Config.BackupTo], or nil without that setting.
func (n *Node) newCopier() *archive.Copier {
	c := n.config
	if c.BackupTo == nil {
		return nil
	}
	config := archive.Config{
		Log: copiedLog{n}, Place: c.BackupTo, ClusterName: n.dir.Identity().ClusterName, Dir: c.DataDir,
		Every: c.BackupEvery, FullEvery: c.BackupFullEvery, Keep: c.BackupKeep, Poll: min(c.BackupEvery, copierPoll),
		DiskReserve: c.DiskReserve, Clock: c.Clock, Logger: c.Logger.With("component", "backup"),
		IdentifyFull: backup.ReadClusterID,
	}
	if !c.DisableBackupVerify {
		config.VerifyFull = backup.VerifyStream
	}
	return archive.NewCopier(config)
}

// findSuccessor finds none if the place can't be read, because its outage must not keep a cluster from starting.
func (n *Node) findSuccessor(ctx context.Context) lineage.Successor {
	s, err := n.copier.FindSuccessor(ctx)
	if err != nil && ctx.Err() == nil {
		n.config.Logger.Warn("starting without knowing whether another log has taken this one's place, "+
			"because the backups can't be read", "error", err)
	}
	if s == nil {
		return lineage.Successor{}
	}
	return lineage.Successor(*s)
}

// recordStart lets a node that stops right after its start record that its log continues.
func (n *Node) recordStart() {
	if n.copier == nil || !n.stopsNormally() {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), recordTimeout)
	defer cancel()
	n.copier.AwaitStart(ctx)
}

// recordTime saves the log's own time before a single node stops. Otherwise, that time would stand still for a node
// that only runs briefly, and its old backups would never expire. In a cluster, the next leader has heard the time.
func (n *Node) recordTime() {
	if n.copier == nil || !n.stopsNormally() || !n.isOnlyVoter() || (copiedLog{n}).Leads() == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), recordTimeout)
	defer cancel()
	if err := n.addCheckpoint(ctx); err != nil {
		n.config.Logger.Info("the log's time couldn't be recorded", "error", err)
	}
}

func (n *Node) stopsNormally() bool { return errors.Is(context.Cause(n.running), oncelog.ErrClosed) }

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

// isOnlyVoter reports whether no other member could lead after this node has stopped.
func (n *Node) isOnlyVoter() bool { return slices.Equal(n.group.Voters(), []uuid.UUID{n.group.Self}) }

// copyTheRest copies the last entries of a node that stops normally. It returns an error if entries are left
// that no other member could copy.
func (n *Node) copyTheRest() error {
	if n.copier == nil || !n.stopsNormally() {
		return nil
	}
	isAlone := n.isOnlyVoter()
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
		neverLeads := m.NonVoting && m.Role == oncelog.Nonvoter // so it needs no backup-to
		if ok && a.At.Equal(answers[n.group.Self].At) && !neverLeads {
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
