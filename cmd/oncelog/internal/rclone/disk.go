package rclone

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/oncelog/oncelog/internal/durable"
)

// copyToDisk copies a file into a local directory. rclone would neither sync the copy nor keep its mode.
func copyToDisk(ctx context.Context, path, dir string) error {
	source, err := os.Open(path)
	if err != nil {
		return err
	}
	defer func() { _ = source.Close() }()
	info, err := source.Stat()
	if err != nil {
		return err
	}
	if err := makeDirectory(dir); err != nil {
		return err
	}
	// A run that was killed may have created the directory without syncing its name.
	if err := syncPath(filepath.Dir(dir)); err != nil && !errors.Is(err, fs.ErrPermission) && !errors.Is(err, syscall.EROFS) {
		return err
	}
	partial := filepath.Join(dir, partialName(info.Name()))
	_ = os.Remove(partial) // if it stays, creating it fails
	copied, err := os.OpenFile(partial, os.O_WRONLY|os.O_CREATE|os.O_EXCL, info.Mode().Perm())
	if err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { _ = source.Close() })()
	_, err = io.Copy(copied, source)
	if err := errors.Join(err, copied.Sync(), copied.Close()); err != nil {
		return errors.Join(err, os.Remove(partial))
	}
	_ = os.Chtimes(partial, time.Time{}, info.ModTime()) // the time only saves a later comparison
	if err := os.Rename(partial, filepath.Join(dir, info.Name())); err != nil {
		return err
	}
	return syncPath(dir)
}

// makeDirectory creates a directory and its missing parents, and writes their names to disk.
func makeDirectory(dir string) error {
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := makeDirectory(filepath.Dir(dir)); err != nil {
		return err
	}
	return errors.Join(os.MkdirAll(dir, 0o777), syncPath(filepath.Dir(dir)))
}

func syncPath(path string) error { return durable.SyncIfSupported(os.Open(path)) }
