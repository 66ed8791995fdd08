package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"syscall"

	"github.com/oncelog/oncelog/internal/durable"
	"github.com/oncelog/oncelog/internal/shellwords"
)

func isAbsent(path string) bool {
	_, err := os.Stat(path)
	return errors.Is(err, os.ErrNotExist)
}

// contents returns the names in a directory, except for names that don't matter to a new node: the
// leftovers of a crash during the first start, and files that aren't user data.
func contents(dir string) (names []string, err error) {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		if name := e.Name(); name != lockFile && name != IdentityFile+durable.NewSuffix && !isFurniture(name) {
			names = append(names, name)
		}
	}
	return names, err
}

// furniture contains names that file systems and desktops create in the root of a volume or in
// directories that someone has opened.
var furniture = []string{
	// ext2 to ext4 and XFS; snapshots of NetApp, ZFS, Ceph, FreeBSD and snapper; quotas
	"lost+found", ".snapshot", ".snapshots", ".zfs", ".snap",
	"aquota.user", "aquota.group", "quota.user", "quota.group",
	// macOS
	".DS_Store", ".Spotlight-V100", ".fseventsd", ".Trashes", ".TemporaryItems",
	".DocumentRevisions-V100", ".VolumeIcon.icns", ".apdisk",
	// Linux desktops
	".directory", ".Trash",
	// Windows, and shares from there
	"System Volume Information", "$RECYCLE.BIN", "desktop.ini", "Thumbs.db",
}

// isFurniture also recognizes names with a variable part: ".Trash-1000" for a user's trash,
// "._NAME" for macOS metadata, and ".nfs…" for a file that was removed while a program had it open.
func isFurniture(name string) bool {
	return slices.Contains(furniture, name) ||
		strings.HasPrefix(name, ".Trash-") || strings.HasPrefix(name, "._") || strings.HasPrefix(name, ".nfs")
}

// listed formats the first few names for a message.
func listed(names []string) string {
	const most = 3
	if more := len(names) - most; more > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), more)
	}
	return strings.Join(names, ", ")
}

// checkOwner returns an [ErrForeign] if another user could change the data directory. That user
// could, for example, create a symbolic link in it and make this process overwrite any file that it
// can write.
func checkOwner(dir string) error {
	info, err := os.Stat(dir)
	if err != nil {
		return fmt.Errorf("data directory: %w", err)
	}
	return checkOwnership(dir, info.Mode(), ownerOf(info), os.Geteuid())
}

// ownerOf returns the user id of a file's owner.
func ownerOf(info fs.FileInfo) int {
	if stat, ok := info.Sys().(*syscall.Stat_t); ok {
		return int(stat.Uid)
	}
	return os.Geteuid()
}

// checkOwnership accepts directories that are writable by the group. Many users have their own
// group and a umask of 002, and Kubernetes makes a volume that belongs to root writable for the
// node's group.
func checkOwnership(dir string, mode fs.FileMode, owner, self int) error {
	switch {
	case self == 0 && owner != 0:
		// If root took over the directory, the service running as that user could no longer read
		// it.
		return fmt.Errorf("%w: %s belongs to user %d, who could change what is in it, and the node runs as root; "+
			"run it as that user", ErrForeign, dir, owner)
	case owner != self && owner != 0:
		return fmt.Errorf("%w: %s belongs to user %d, who could change what is in it, and the node runs as user %d; "+
			"run it as that user, or give it the directory: chown -R %d %s",
			ErrForeign, dir, owner, self, self, shellwords.Quote(dir))
	case mode&0o002 != 0:
		return fmt.Errorf("%w: every user may write to %s; look at what is in it, then: chmod o-w %s",
			ErrForeign, dir, shellwords.Quote(dir))
	}
	return nil
}
