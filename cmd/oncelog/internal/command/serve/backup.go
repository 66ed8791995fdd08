package serve

import (
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/flagtype"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/settings"
	"github.com/oncelog/oncelog/node"
	"github.com/oncelog/oncelog/node/place"
	"github.com/oncelog/oncelog/node/place/s3"
)

// backupOptions are the flags of serve for backups.
type backupOptions struct {
	to                     string
	s3                     s3.Options
	every, fullEvery, keep time.Duration
	verify, restoreIfEmpty bool
}

func (o *backupOptions) declare(flags *pflag.FlagSet) {
	flags.StringVar(&o.to, "backup-to", "",
		"`place` for continuous backups: s3://BUCKET/PREFIX, or an existing directory that all nodes share")
	flagtype.DurationVar(flags, &o.every, "backup-every", 10*time.Second, "how often new changes are copied there")
	flagtype.DurationVar(flags, &o.keep, "backup-keep", 7*24*time.Hour, "how far back you can restore; 0 deletes nothing")
	flagtype.DurationVar(flags, &o.fullEvery, "backup-full-every", 24*time.Hour,
		"longest time between two full backups; at least 1d")
	flags.BoolVar(&o.verify, "backup-verify", true, "read the new changes back daily, and a full backup weekly")
	flags.BoolVar(&o.restoreIfEmpty, "restore-if-empty", false,
		"restore a single node from --backup-to if its data directory is empty")
	settings.RoleVar(flags, &o.s3)
}

// complete validates the flags, and sets their fields in a node's configuration.
func (o *backupOptions) complete(flags *pflag.FlagSet, c *node.Config) (err error) {
	const shortest = 10 * time.Millisecond
	switch {
	case o.every < shortest:
		return cli.Usagef("%s %s: must be at least %s", settings.PlaceOf(flags, "backup-every"), o.every, shortest)
	case o.fullEvery < 24*time.Hour:
		return cli.Usagef("%s %s: must be at least 1d", settings.PlaceOf(flags, "backup-full-every"), o.fullEvery)
	case o.keep < 0:
		return cli.Usagef("%s %s: must be positive, or 0 to delete nothing", settings.PlaceOf(flags, "backup-keep"), o.keep)
	case o.restoreIfEmpty && (o.to == "" || len(c.Join) > 0 || c.BootstrapExpect > 1):
		return cli.Usagef("%s: needs backup-to, and a single node without join addresses",
			settings.PlaceOf(flags, "restore-if-empty"))
	case o.to == "":
		return nil
	}
	if c.BackupTo, err = settings.OpenPlace(o.to, o.s3); err != nil {
		return cli.Usagef("%s: %w", settings.PlaceOf(flags, "backup-to"), err)
	}
	if isInside(c.BackupTo, c.DataDir) {
		return cli.Usagef("%s: is inside the data directory, and would be lost with it; choose another disk",
			settings.PlaceOf(flags, "backup-to"))
	}
	c.BackupEvery, c.BackupFullEvery, c.BackupKeep = o.every, o.fullEvery, o.keep
	c.DisableBackupVerify = !o.verify
	if o.keep == 0 {
		c.BackupKeep = -1 // there, 0 means the default
	}
	return nil
}

func isInside(p place.Place, dir string) bool {
	dir, err := filepath.Abs(dir)
	return err == nil && strings.HasPrefix(p.String()+"/", dir+"/")
}
