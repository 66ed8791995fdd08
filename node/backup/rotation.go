package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/google/uuid"

	"github.com/oncelog/oncelog/internal/durable"
)

const (
	// listFile names the backups that a rotation has created, one per line, oldest first.
	listFile = ".nightly"
	lockFile = listFile + ".lock"
	// nameLayout has no colons, which some file systems reject.
	nameLayout = "2006-01-02T150405Z"
)

var rotatedName = regexp.MustCompile(`^\d{4}-\d\d-\d\dT\d{6}Z(_\d+)?\.backup$`)

// ErrBusy means that another process has a rotation's directory open.
var ErrBusy = errors.New("another nightly backup is running")

// Rotation is a directory that keeps the last few backups of a log. Open it once for each backup.
//
// A list in the directory records the files that the rotation has created, and their order. A file's
// name or time can prove neither: people copy files there, and clocks jump. If the list is lost, the
// files stay.
type Rotation struct {
	dir  string
	lock *os.File
	// names is the list, without the files that no longer exist.
	names []string
}

// Rotated is the result of [Rotation.Add] and [Rotation.Prune].
type Rotated struct {
	Info
	// Path and Size describe the new file.
	Path string
	Size int64
	// Removed has the paths of the backups that Prune has removed.
	Removed []string
	// Foreign has the paths of the listed files that aren't backups of this log. Prune neither counts
	// nor removes them.
	Foreign []string
}

// OpenRotation locks a directory until Close, and creates it if necessary. It removes the incomplete
// file that a killed process has left. The error is an [ErrBusy] if the directory is locked.
func OpenRotation(dir string) (*Rotation, error) {
	if err := durable.MakeDir(dir); err != nil {
		return nil, fmt.Errorf("backup: %w", err)
	}
	lock, err := os.OpenFile(filepath.Join(dir, lockFile), os.O_RDWR|os.O_CREATE|syscall.O_NOFOLLOW, 0o600)
	if err != nil {
		return nil, fmt.Errorf("backup: %w", err)
	}
	r := &Rotation{dir: dir, lock: lock}
	err = durable.TryLock(lock)
	switch {
	case errors.Is(err, syscall.EWOULDBLOCK):
		err = fmt.Errorf("%w in %s; wait until it has ended", ErrBusy, dir)
	case err != nil:
		err = fmt.Errorf("lock %s: %w; use a file system that has locks", lock.Name(), err)
	default:
		err = r.readList()
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("backup: %w", err), r.Close())
	}
	return r, nil
}

// Close unlocks the directory.
func (r *Rotation) Close() error { return durable.Release(r.lock) }

// Add saves the backup in content as [Save] does, and names it after now.
func (r *Rotation) Add(ctx context.Context, content io.Reader, now time.Time) (Rotated, error) {
	name := r.newName(now)
	// The name is listed before the file exists, so a crash can't leave a file that nobody removes.
	// The next OpenRotation drops the names of files that don't exist, whatever the reason.
	list := strings.Join(append(slices.Clip(r.names), name), "\n") + "\n"
	if err := durable.ReplaceFile(r.path(listFile), []byte(list)); err != nil {
		return Rotated{}, fmt.Errorf("backup: %w", err)
	}
	info, size, err := Save(ctx, r.path(name), content)
	if err != nil {
		return Rotated{}, err
	}
	return Rotated{Info: info, Path: r.path(name), Size: size}, nil
}

// Prune removes all but the last keep backups of the log that Add has just saved, but never the new
// backup. It returns Add's result with Removed and Foreign, even if it fails.
func (r *Rotation) Prune(result Rotated, keep int) (Rotated, error) {
	var own []string
	for _, name := range r.names {
		// If a cluster starts again without its disks, it has a new, empty log. The backups of that
		// log must not displace the ones that the operator now needs.
		if path := r.path(name); logOf(path) == result.ClusterID {
			own = append(own, path)
		} else {
			result.Foreign = append(result.Foreign, path)
		}
	}
	for ; len(own) > 0 && len(own) >= keep; own = own[1:] {
		// Someone may have moved the file away in the meantime.
		if err := os.Remove(own[0]); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return result, fmt.Errorf("backup: saved %s, but can't remove an old backup: %w", result.Path, err)
		}
		result.Removed = append(result.Removed, own[0])
	}
	return result, nil
}

// readList sets r.names, and removes what is left of the backups that were never completed.
func (r *Rotation) readList() error {
	list := r.path(listFile)
	text, err := os.ReadFile(list)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, name := range strings.Fields(string(text)) {
		if !rotatedName.MatchString(name) || slices.Contains(r.names, name) {
			return fmt.Errorf("%s is corrupted at %.40q; delete it, and later delete the backups that it listed",
				list, name)
		}
		if err := removePartials(r.path(name)); err != nil {
			return err
		}
		if _, err := os.Lstat(r.path(name)); !errors.Is(err, fs.ErrNotExist) {
			r.names = append(r.names, name)
		}
	}
	return nil
}

// newName returns a name that no file in the directory has.
func (r *Rotation) newName(now time.Time) string {
	stem := now.UTC().Format(nameLayout)
	name := stem + ".backup"
	for n := 2; ; n++ {
		if _, err := os.Lstat(r.path(name)); err != nil {
			return name
		}
		name = fmt.Sprintf("%s_%d.backup", stem, n)
	}
}

func (r *Rotation) path(name string) string { return filepath.Join(r.dir, name) }

// logOf returns the id of the log in the backup at path, or uuid.Nil if it can't read a header there.
func logOf(path string) uuid.UUID {
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NOFOLLOW, 0)
	if err != nil {
		return uuid.Nil
	}
	defer func() { _ = f.Close() }()
	log, _ := ReadClusterID(f)
	return log
}
