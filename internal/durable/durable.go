// Package durable syncs, renames and locks files.
//
// Syncing a file only makes its content survive a power loss. Its name survives once its directory is synced too. No
// function retries a failed sync, because a later success proves nothing.
package durable

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
)

// File is an open file or directory, of package os or of Pebble's file system.
type File interface {
	Sync() error
	Close() error
}

// Sync syncs and closes what a call has just opened, or returns that call's error: Sync(root.Open(dir)).
func Sync(f File, openErr error) error {
	if openErr != nil {
		return openErr
	}
	return errors.Join(f.Sync(), f.Close())
}

// SyncIfSupported is like [Sync], but accepts that some network file systems can't sync a directory. Their server
// decides when a name is durable.
func SyncIfSupported(f File, openErr error) error {
	if openErr != nil {
		return openErr
	}
	err := f.Sync()
	if errors.Is(err, syscall.EINVAL) || errors.Is(err, errors.ErrUnsupported) {
		err = nil
	}
	return errors.Join(err, f.Close())
}

// SyncDir writes a directory's entries to disk, so that files created or renamed in it are still there after a crash.
func SyncDir(dir string) error { return Sync(os.Open(dir)) }

// Rename renames a file within its directory, and writes the new name to disk.
func Rename(from, to string) error {
	if err := os.Rename(from, to); err != nil {
		return err
	}
	return SyncDir(filepath.Dir(to))
}

// NewSuffix marks the temporary file of [ReplaceFile], which a crash can leave behind.
const NewSuffix = ".new"

// ReplaceFile replaces a file atomically: after a crash, it has either its old or its new content.
func ReplaceFile(path string, data []byte) (err error) {
	// Remove a file left by a crash instead of writing to it, because it may be a link to another
	// file.
	if err := os.Remove(path + NewSuffix); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	f, err := os.OpenFile(path+NewSuffix, os.O_WRONLY|os.O_CREATE|os.O_EXCL|syscall.O_NOFOLLOW, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	err = errors.Join(err, f.Sync(), f.Close())
	if err != nil {
		return err
	}
	return Rename(path+NewSuffix, path)
}

// MakeDir creates a directory and its missing parents, and writes them to disk.
func MakeDir(dir string) error {
	var parents []string
	for at := dir; ; at = filepath.Dir(at) {
		if _, err := os.Stat(at); !errors.Is(err, os.ErrNotExist) {
			break
		}
		parents = append(parents, filepath.Dir(at))
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	for _, parent := range parents {
		if err := SyncDir(parent); err != nil {
			return err
		}
	}
	return nil
}
