package export

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/parquetfile"
	"github.com/oncelog/oncelog/internal/durable"
)

// fileSystem is one directory with its folders. In tests, it fills up and loses power.
type fileSystem interface {
	// Create creates a file that doesn't exist yet.
	Create(name string) (file, error)
	// CreateLike is Create, with the permissions of the file model, and with its owner if that's allowed.
	CreateLike(name, model string) (file, error)
	OpenToRead(name string) (readable, error)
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

type readable interface {
	parquetfile.Content
	io.Closer
}

// sizedFile is a readable whose size doesn't change.
type sizedFile struct {
	*io.SectionReader
	io.Closer
}

// lockedDirectory is a real directory that no other export uses. As an [os.Root], it stays the same
// directory even if someone renames it.
type lockedDirectory struct {
	*os.Root
	// lock is nil after openUnlocked.
	lock *os.File
}

// lockDirectory creates a directory if needed, and locks it until unlock is called or the process ends.
// The umask decides who can read it, because the engine that reads the files often runs as another user.
func lockDirectory(path string) (*lockedDirectory, error) {
	if err := makeDirectory(path); err != nil {
		return nil, err
	}
	// The lock is on a file, because NFS doesn't share a directory's lock between machines.
	return lockWith(path, func(root *os.Root) (*os.File, error) {
		return root.OpenFile(lockName, os.O_RDWR|os.O_CREATE, 0o666)
	})
}

// lockExisting is like lockDirectory, but creates nothing, because some engines fail on a hidden file.
// Where no export has run, it locks the directory itself.
func lockExisting(path string) (*lockedDirectory, error) {
	return lockWith(path, func(root *os.Root) (*os.File, error) {
		lock, err := root.OpenFile(lockName, os.O_RDWR, 0)
		if errors.Is(err, fs.ErrNotExist) {
			return root.Open(top)
		}
		return lock, err
	})
}

// openUnlocked opens a directory that will only be read.
func openUnlocked(path string) (*lockedDirectory, error) {
	root, err := os.OpenRoot(path)
	return &lockedDirectory{Root: root}, err
}

func lockWith(path string, openLock func(*os.Root) (*os.File, error)) (*lockedDirectory, error) {
	root, err := os.OpenRoot(path)
	if err != nil {
		return nil, err
	}
	lock, err := openLock(root)
	if err != nil {
		return nil, errors.Join(err, root.Close())
	}
	d := &lockedDirectory{root, lock}
	if err := durable.TryLock(lock); err != nil {
		d.unlock()
		if errors.Is(err, syscall.EWOULDBLOCK) {
			return nil, ErrBusy
		}
		return nil, &fs.PathError{Op: "lock", Path: lockName, Err: err}
	}
	return d, nil
}

func (d *lockedDirectory) unlock() {
	if d.lock != nil {
		_ = durable.Release(d.lock)
	}
	_ = d.Close()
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
	return durable.SyncDir(filepath.Dir(path))
}

func (d *lockedDirectory) Create(name string) (file, error) {
	return d.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o666)
}

func (d *lockedDirectory) CreateLike(name, model string) (file, error) {
	info, err := d.Lstat(model)
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, errors.New("it's a link, whose target would stay as it is; put the file itself there")
	}
	f, err := d.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, err
	}
	// Only root can give a file away, but others may still set its group. Some file systems allow none of this.
	owner := info.Sys().(*syscall.Stat_t)
	_ = errors.Join(f.Chown(-1, int(owner.Gid)), f.Chown(int(owner.Uid), -1), f.Chmod(info.Mode().Perm()))
	return f, nil
}

func (d *lockedDirectory) OpenToRead(name string) (readable, error) {
	f, err := d.Open(name)
	if err != nil {
		return nil, err
	}
	info, err := f.Stat()
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return sizedFile{io.NewSectionReader(f, 0, info.Size()), f}, nil
}

func (d *lockedDirectory) Names(folder string) ([]string, error) {
	dir, err := d.Open(folder)
	if err != nil {
		return nil, err
	}
	names, err := dir.Readdirnames(0)
	return names, errors.Join(err, dir.Close())
}

func (d *lockedDirectory) Sync(folder string) error { return durable.Sync(d.Open(folder)) }
