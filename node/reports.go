package node

import (
	"maps"
	"slices"
	"time"

	"github.com/oncelog/oncelog/node/datadir"
	"github.com/oncelog/oncelog/node/internal/metrics"
)

const (
	// maxExports limits the names that a node remembers, because any reader can report one.
	maxExports = 100
	// exportMemory is how long a node shows an export that has stopped reporting. Its alert then ends.
	exportMemory = 30 * 24 * time.Hour
)

// recordBackup records the outcome of a nightly backup. Only the client knows it, because a backup
// that this node has sent in full can still fail to be written or verified. The record is on disk, so
// that a restart doesn't end an alert.
func (n *Node) recordBackup(saved bool) error {
	now := n.config.Clock().UTC()
	return n.dir.Update(func(own *datadir.Identity) { own.Backups = withReport(own.Backups, saved, now) })
}

// recordExport does the same for an export. A new name can displace the longest-silent export.
func (n *Node) recordExport(name string, saved bool) error {
	now := n.config.Clock().UTC()
	return n.dir.Update(func(own *datadir.Identity) {
		// Earlier copies of the identity share the old map.
		exports := make(map[string]datadir.BackupReports)
		maps.Copy(exports, own.Exports)
		if _, known := exports[name]; !known && len(exports) >= maxExports {
			delete(exports, slices.MinFunc(slices.Collect(maps.Keys(exports)), func(a, b string) int {
				return lastReport(exports[a]).Compare(lastReport(exports[b]))
			}))
		}
		exports[name] = withReport(exports[name], saved, now)
		own.Exports = exports
	})
}

func withReport(r datadir.BackupReports, saved bool, now time.Time) datadir.BackupReports {
	last, other := &r.Saved, &r.Failed
	if !saved {
		last, other = other, last
	}
	*last = now
	// The alerts take the later time for the last outcome, even if the clock was set back.
	if !other.Before(now) {
		*other = now.Add(-time.Second)
	}
	return r
}

func lastReport(r datadir.BackupReports) time.Time {
	if r.Failed.After(r.Saved) {
		return r.Failed
	}
	return r.Saved
}

// scrapeBackups sends no series before the first report. That lets Prometheus remember the series of a
// node that was replaced.
func scrapeBackups(s metrics.Scrape, reports datadir.BackupReports) {
	s.Happened("oncelog_backup_last_success_timestamp_seconds",
		"When this node last heard that a nightly backup was saved and verified, in seconds since 1970; absent if never.",
		reports.Saved)
	s.Happened("oncelog_backup_last_failure_timestamp_seconds",
		"When this node last heard that a nightly backup failed, in seconds since 1970; absent if never.",
		reports.Failed)
}

func scrapeExports(s metrics.Scrape, exports map[string]datadir.BackupReports, now time.Time) {
	for name, reports := range exports {
		send := func(metric, help string, at time.Time) {
			if !at.IsZero() && now.Sub(lastReport(reports)) < exportMemory {
				s.Gauge(metric, help, float64(at.UnixMicro())/1e6, "export", name)
			}
		}
		send("oncelog_export_last_success_timestamp_seconds",
			"When this node last heard that an export succeeded, in seconds since 1970; absent if never.", reports.Saved)
		send("oncelog_export_last_failure_timestamp_seconds",
			"When this node last heard that an export failed, in seconds since 1970; absent if never.", reports.Failed)
	}
}
