package rclone

import (
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// copySettings copies the file in $RCLONE_CONFIG to a private temporary directory, if rclone couldn't replace
// it. rclone saves what it detects about an SFTP server, and would retry that for many seconds in each call.
//
// The caller must remove the copy's directory. The result is "" if there is no copy. That includes all errors,
// because the original still works.
func copySettings() (path string) {
	original := os.Getenv("RCLONE_CONFIG")
	target, err := filepath.EvalSymlinks(original)
	// Depending on its version, rclone saves next to a link or next to its target.
	if original == "" || err != nil || canReplace(original) || canReplace(target) {
		return ""
	}
	settings, err := os.ReadFile(original)
	if err != nil {
		return ""
	}
	dir, err := os.MkdirTemp("", "oncelog-rclone-")
	if err != nil {
		return ""
	}
	path = filepath.Join(dir, "rclone.conf")
	if err := os.WriteFile(path, settings, 0o600); err != nil {
		_ = os.RemoveAll(dir)
		return ""
	}
	return path
}

func canReplace(path string) bool { return unix.Access(filepath.Dir(path), unix.W_OK) == nil }
