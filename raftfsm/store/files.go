package store

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strings"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/oncelog/oncelog/internal/durable"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
)

// A store's directory contains files and directories with these names.
const (
	lockName         = "LOCK"
	currentName      = "CURRENT"
	currentTemp      = "CURRENT.tmp"
	indexName        = "index"
	generationPrefix = "gen-"
	checkpointPrefix = "checkpoint-"
	incomingPrefix   = "incoming-"
	// The name of a [Partial] begins like that of any incoming snapshot.
	partialPrefix = incomingPrefix + "copy-"
)

// transientDir returns the path of a new temporary directory, whose content will be purged up to a
// log index. Open removes the ones that a crash left behind.
func (s *Store) transientDir(prefix string, purged uint64) string {
	dir := s.fs.PathJoin(s.dir, fmt.Sprintf("%s%d", prefix, s.serial.Add(1)))
	s.copies.add(dir, purged)
	return dir
}

// Free returns how many bytes are free on the store's disk.
func (s *Store) Free() (uint64, error) {
	usage, err := s.fs.GetDiskUsage(s.dir)
	return usage.AvailBytes, err
}

// Checksum returns the CRC-32C of the joined parts.
func Checksum(parts ...[]byte) uint32 { return layout.Checksum(parts...) }

// writeFile creates a file from r and syncs it. It doesn't sync the directory.
func writeFile(vs vfs.FS, path string, r io.Reader) (err error) {
	f, err := vs.Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	if _, err := io.Copy(f, r); err != nil {
		return err
	}
	return f.Sync()
}

// unwritableFS is the file system of a store that is only read. It can also lock a file on a disk
// that is mounted read-only, or a file that belongs to another user: if the file can't be written,
// opening it is enough.
type unwritableFS struct{ vfs.FS }

// Lock implements [vfs.FS].
func (u unwritableFS) Lock(name string) (io.Closer, error) {
	lock, err := u.FS.Lock(name)
	if errors.Is(err, syscall.EROFS) || errors.Is(err, fs.ErrPermission) {
		return u.Open(name)
	}
	return lock, err
}

// Unwrap implements [vfs.FS].
func (u unwritableFS) Unwrap() vfs.FS { return u.FS }

// markerFS is the file system that Pebble uses. It syncs a directory before a marker file is
// created in it.
//
// Pebble creates a new manifest, then a marker that names the manifest, and only then syncs the
// directory. A power loss could keep the marker but lose the manifest, and the database would no
// longer open. Markers are rarely created, so the extra sync costs little.
type markerFS struct{ vfs.FS }

// Create implements [vfs.FS].
func (m markerFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if strings.HasPrefix(m.PathBase(name), "marker.") {
		if err := durable.Sync(m.FS.OpenDir(m.PathDir(name))); err != nil {
			return nil, err
		}
	}
	return m.FS.Create(name, category)
}

// Unwrap implements [vfs.FS].
func (m markerFS) Unwrap() vfs.FS { return m.FS }
