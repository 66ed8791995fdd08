package journal

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/oncelog/oncelog/internal/durable"
)

// Disk is where a journal keeps its file. Tests replace it to simulate a power loss.
type Disk interface {
	// Create creates an empty file. Its name is durable when Create returns.
	Create() (File, error)
	// Read returns the file's content. If there is no file, the error is an [fs.ErrNotExist].
	Read() ([]byte, error)
	// Remove durably removes the file, if there is one.
	Remove() error
}

// File is a journal's open file.
type File interface {
	io.WriterAt
	io.Closer
	// Sync makes the content and the length durable.
	Sync() error
}

// Path is the Disk of a real file.
type Path string

// Create implements Disk.
func (p Path) Create() (File, error) {
	f, err := os.OpenFile(string(p), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, err
	}
	if err := p.syncName(); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return realFile{f}, nil
}

// Read implements Disk.
func (p Path) Read() ([]byte, error) { return os.ReadFile(string(p)) }

// Remove implements Disk.
func (p Path) Remove() error {
	err := os.Remove(string(p))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return p.syncName()
}

func (p Path) syncName() error { return durable.SyncDir(filepath.Dir(string(p))) }

// realFile is the File of a Path.
type realFile struct{ *os.File }
