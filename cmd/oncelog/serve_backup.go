package main

import (
	"errors"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/flagtype"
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
	roleVar(flags, &o.s3)
}

func roleVar(flags *pflag.FlagSet, o *s3.Options) {
	flags.BoolVar(&o.UseRole, "aws-role", false, "get the keys for S3 from the machine's or the pod's role")
}

// complete validates the flags, and sets their fields in a node's configuration.
func (o *backupOptions) complete(flags *pflag.FlagSet, c *node.Config) (err error) {
	const shortest = 10 * time.Millisecond
	switch {
	case o.every < shortest:
		return usage("%s %s: must be at least %s", placeOf(flags, "backup-every"), o.every, shortest)
	case o.fullEvery < 24*time.Hour:
		return usage("%s %s: must be at least 1d", placeOf(flags, "backup-full-every"), o.fullEvery)
	case o.keep < 0:
		return usage("%s %s: must be positive, or 0 to delete nothing", placeOf(flags, "backup-keep"), o.keep)
	case o.restoreIfEmpty && (o.to == "" || len(c.Join) > 0 || c.BootstrapExpect > 1):
		return usage("%s: needs backup-to, and a single node without join addresses", placeOf(flags, "restore-if-empty"))
	case o.to == "":
		return nil
	}
	if c.BackupTo, err = openPlace(o.to, o.s3); err != nil {
		return usage("%s: %w", placeOf(flags, "backup-to"), err)
	}
	if isInside(c.BackupTo, c.DataDir) {
		return usage("%s: is inside the data directory, and would be lost with it; choose another disk",
			placeOf(flags, "backup-to"))
	}
	c.BackupEvery, c.BackupFullEvery, c.BackupKeep = o.every, o.fullEvery, o.keep
	c.DisableBackupVerify = !o.verify
	if o.keep == 0 {
		c.BackupKeep = -1 // there, 0 means the default
	}
	return nil
}

// openPlace returns the bucket or the directory at a location, without touching it.
func openPlace(location string, o s3.Options) (place.Place, error) {
	if strings.HasPrefix(location, s3.Scheme) {
		return s3.Open(location, o)
	}
	if isRemote(location) {
		return nil, errors.New("must be s3://BUCKET/PREFIX or a directory; " +
			"for another service with the API of S3, also set AWS_ENDPOINT_URL")
	}
	dir, err := filepath.Abs(location)
	return place.Directory(dir), err
}

// isRemote reports whether a location is a URL, or begins with one of rclone's remotes.
func isRemote(location string) bool {
	first, _, _ := strings.Cut(location, "/")
	return strings.Contains(first, ":")
}

func isInside(p place.Place, dir string) bool {
	dir, err := filepath.Abs(dir)
	return err == nil && strings.HasPrefix(p.String()+"/", dir+"/")
}
