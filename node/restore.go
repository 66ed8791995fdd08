package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/google/uuid"

	"github.com/oncelog/oncelog/httpapi"
	"github.com/oncelog/oncelog/internal/sleep"
	"github.com/oncelog/oncelog/node/datadir"
	"github.com/oncelog/oncelog/node/internal/archive"
	"github.com/oncelog/oncelog/node/place"
	"github.com/oncelog/oncelog/node/security"
)

// ErrNoBackups means that no node has copied its log to a place.
var ErrNoBackups = archive.ErrNoBackups

// RestoreConfig describes a restore. Only From and DataDir are required.
type RestoreConfig struct {
	// From is the [Config.BackupTo] of the old cluster.
	From place.Place
	// DataDir and Name are those of the new node. The directory must be empty, or not exist. Default "n1".
	DataDir, Name string
	// ClusterName selects the backups with that name or, if there are none, those of the place's only name.
	// It also becomes the new cluster's name, so a drill with a new name replaces nothing.
	ClusterName string
	// Folder selects one of several histories, by its name in [InspectBackups].
	Folder string
	// Until leaves out the changes after a time, and UntilEntry those after an entry of the Raft log.
	Until      time.Time
	UntilEntry uint64
	// Progress, if set, is called often, with what the restore is doing and how much of that is done.
	Progress func(step string, done, total uint64)
}

// Restored describes the result of [Restore].
type Restored = archive.Restored

// Restore creates the first node of a new cluster, with exactly the state that the old cluster had at one entry
// of its log. If a file that it needs is missing or damaged, the error is an [oncelog.ErrCorrupt]. A restore
// that has failed or was interrupted can be repeated with the same directory.
func Restore(ctx context.Context, c RestoreConfig) (Restored, error) {
	if c.From == nil {
		return Restored{}, fmt.Errorf("%w: From: is required", ErrConfig)
	}
	config := Config{DataDir: c.DataDir, Name: c.Name, ClusterName: c.ClusterName}.withDefaults()
	if err := config.validate(); err != nil {
		return Restored{}, err
	}
	return archive.Restore(ctx, archive.Request{
		From: c.From, DataDir: c.DataDir, Name: config.Name, Progress: c.Progress,
		Moment: archive.Moment{ClusterName: c.ClusterName, Folder: c.Folder, Until: c.Until, UntilEntry: c.UntilEntry},
	})
}

// BackupFolder describes the backups of one history of a log.
type BackupFolder = archive.Folder

// InspectBackups returns what could be restored from a place, oldest first. It doesn't verify the files.
func InspectBackups(ctx context.Context, p place.Place) ([]BackupFolder, error) {
	return archive.Inspect(ctx, p)
}

// restoreReports is the time between two messages of RestoreIfEmpty, and between its attempts to read a place.
const restoreReports = 5 * time.Second

// RestoreIfEmpty restores a single node from c.BackupTo, if its directory has no log and the place has one with
// the cluster's name. Call it before [New]. While the place can't be read, it waits until ctx ends.
// During the restore, c.HTTPAddr responds to /livez with 200, and to other requests with 503.
func RestoreIfEmpty(ctx context.Context, c Config) error {
	c = c.withDefaults()
	if err := c.validate(); err != nil {
		return err
	}
	if c.BackupTo == nil || c.BootstrapExpect != 1 {
		return fmt.Errorf("%w: restore-if-empty: needs backup-to, and a single node without join addresses", ErrConfig)
	}
	if _, cluster, err := datadir.Identify(c.DataDir); err != nil || cluster != uuid.Nil {
		return nil // New reports an unusable directory
	}
	if hasLog, err := awaitPlace(ctx, c); err != nil || !hasLog {
		return err
	}
	if stop, err := serveWhileRestoring(ctx, c); err != nil {
		c.Logger.Warn("health checks get no response during the restore", "error", err)
	} else {
		defer stop()
	}
	var reported time.Time
	r, err := archive.Restore(ctx, archive.Request{
		From: c.BackupTo, DataDir: c.DataDir, Name: c.Name, Moment: archive.Moment{ClusterName: c.ClusterName},
		SingleNode: true,
		Progress: func(step string, done, total uint64) {
			if time.Since(reported) >= restoreReports {
				reported = time.Now()
				c.Logger.Info("restoring", "from", c.BackupTo.String(), "step", step, "percent", 100*done/cmp.Or(total, 1))
			}
		},
	})
	if err != nil {
		return fmt.Errorf(`restore-if-empty has failed, so use "oncelog backup restore": %w`, err)
	}
	for _, warning := range r.Warnings {
		c.Logger.Warn("the backups need attention", "reason", warning)
	}
	c.Logger.Warn("RESTORED from the backups, because the data directory was empty",
		"folder", r.Folder, "position", r.Position, "at", r.At)
	return nil
}

// serveWhileRestoring keeps a startup probe from killing a long restore. A restore whose place has stalled
// fails by itself.
func serveWhileRestoring(ctx context.Context, c Config) (stop func(), err error) {
	if c.DisableHTTP {
		return func() {}, nil
	}
	credentials, err := security.Open(c.Security, slog.New(slog.DiscardHandler)) // New logs the warnings
	if err != nil {
		return nil, err
	}
	l, err := c.network().Listen(ctx, "tcp", c.HTTPAddr)
	if err != nil {
		return nil, err
	}
	hosts := append([]string{c.advertised(c.HTTPAddr, l.Addr()), c.HTTPAddr}, c.apiNames()...)
	return httpapi.ServeStarting(l, credentials.APITLS(hosts)), nil
}

// awaitPlace waits until the place can be read, and reports whether it has a log with the cluster's name.
func awaitPlace(ctx context.Context, c Config) (bool, error) {
	c.Logger.Info("the data directory is empty; looking for a log to restore", "from", c.BackupTo.String())
	for {
		err := archive.CheckUnused(ctx, c.BackupTo, c.ClusterName)
		if errors.Is(err, archive.ErrOccupied) {
			return true, nil
		}
		if errors.Is(err, archive.ErrContinuous) {
			return false, nil // the node refuses to start, and explains why
		}
		if err == nil {
			c.Logger.Warn("there is nothing to restore, so a NEW LOG begins; if you expected backups, check these settings",
				"backup-to", c.BackupTo.String(), "cluster-name", c.ClusterName)
			return false, nil
		}
		c.Logger.Warn("waiting for access to the backups, which may have a log to restore", "error", err)
		if !sleep.For(ctx, restoreReports) {
			return false, context.Cause(ctx)
		}
	}
}
