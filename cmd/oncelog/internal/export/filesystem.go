package export

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// fileSystem is one directory with its folders. In tests, it fills up and loses power.
type fileSystem interface {
	// Create creates a file that doesn't exist yet.
	Create(name string) (file, error)
	ReadFile(name string) ([]byte, error)
	Rename(from, to string) error
	Remove(name string) error
	MkdirAll(folder string, mode fs.FileMode) error
	Names(folder string) ([]string, error)
	// Sync writes a folder's names to disk.
	Sync(folder string) error
}

type file interface {
	io.WriteCloser
	Sync() error
}

// lockedDirectory is a real directory that no other export uses. As an [os.Root], it stays the same
// directory even if someone renames it.
type lockedDirectory struct {
	*os.Root
	lock *os.File
}

// lockDirectory creates a directory if needed, and locks it until unlock is called or the process ends.
// The umask decides who can read it, because the engine that reads the files often runs as another user.
func lockDirectory(path string) (*lockedDirectory, error) {
	if err := makeDirectory(path); err != nil {
		return nil, err
	}
	root, err := os.OpenRoot(path)
	if err != nil {
		return nil, err
	}
	// The lock is on a file, because NFS doesn't share a directory's lock between machines.
	lock, err := root.OpenFile(lockName, os.O_RDWR|os.O_CREATE, 0o666)
	if err != nil {
		return nil, errors.Join(err, root.Close())
	}
	d := &lockedDirectory{root, lock}
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		d.unlock()
		if errors.Is(err, syscall.EWOULDBLOCK) {
			return nil, ErrBusy
		}
		return nil, &fs.PathError{Op: "lock", Path: lockName, Err: err}
	}
	return d, nil
}

func (d *lockedDirectory) unlock() {
	// Closing isn't enough while a child process that is just starting shares the descriptor.
	_ = errors.Join(syscall.Flock(int(d.lock.Fd()), syscall.LOCK_UN), d.lock.Close(), d.Close())
}

// makeDirectory creates a directory and its missing parents, and writes their names to disk. Otherwise a
// power failure could take the state away after files have been moved elsewhere.
func makeDirectory(path string) error {
	path = filepath.Clean(path)
	if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := makeDirectory(filepath.Dir(path)); err != nil {
		return err
	}
	if err := os.MkdirAll(path, 0o777); err != nil { // unlike Mkdir, it accepts that another export was faster
		return err
	}
	return syncAndClose(os.Open(filepath.Dir(path)))
}

func (d *lockedDirectory) Create(name string) (file, error) {
	return d.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o666)
}

func (d *lockedDirectory) Names(folder string) ([]string, error) {
	dir, err := d.Open(folder)
	if err != nil {
		return nil, err
	}
	names, err := dir.Readdirnames(0)
	return names, errors.Join(err, dir.Close())
}

func (d *lockedDirectory) Sync(folder string) error { return syncAndClose(d.Open(folder)) }

func syncAndClose(dir *os.File, err error) error {
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}
