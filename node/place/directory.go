package place

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/oncelog/oncelog/internal/durable"
	"github.com/oncelog/oncelog/node/internal/resume"
)

// Directory is a [Place] in an existing directory that all nodes share. It's never created, because a missing
// directory usually means that its file system isn't mounted.
type Directory string

// uploadSuffix ends a file's name until the file is complete.
const uploadSuffix = ".upload"

func isUpload(name string) bool { return strings.HasSuffix(name, uploadSuffix) }

func (d Directory) String() string { return filepath.Clean(string(d)) }

// within calls use with the directory. It opens the directory each time, so that it notices a lost mount.
func (d Directory) within(use func(*os.Root) error) error {
	root, err := os.OpenRoot(string(d))
	if errors.Is(err, fs.ErrNotExist) {
		// Callers would take an fs.ErrNotExist for a missing file in a place that works.
		return fmt.Errorf("the directory %s doesn't exist; check the path and mount its file system, or create it for a new place", d)
	}
	if err != nil {
		return err
	}
	defer func() { _ = root.Close() }()
	err = use(root)
	if errors.Is(err, syscall.EROFS) {
		return fmt.Errorf("%w; under systemd, add ReadWritePaths=%s to the service", err, d)
	}
	return err
}

// Put implements [Place].
func (d Directory) Put(_ context.Context, name string, content io.Reader, size int64) error {
	return d.within(func(root *os.Root) error { return put(root, name, content, size) })
}

// ErrUnmarked is the error of [Directory.PutNextTo] if the marker is missing.
var ErrUnmarked = errors.New("the directory lacks its marker")

// PutNextTo is Put for a directory that must have the file marker. It opens the directory once for both files, so
// it can't write to the mount point if the file system is unmounted in between.
func (d Directory) PutNextTo(marker, name string, content io.Reader, size int64) error {
	return d.within(func(root *os.Root) error {
		_, err := root.Stat(marker)
		if errors.Is(err, fs.ErrNotExist) {
			return ErrUnmarked
		}
		if err != nil {
			return err
		}
		return put(root, name, content, size)
	})
}

func put(root *os.Root, name string, content io.Reader, size int64) error {
	if err := root.MkdirAll(path.Dir(name), 0o700); err != nil {
		return err
	}
	upload := path.Join(path.Dir(name), rand.Text()+uploadSuffix)
	defer func() { _ = root.Remove(upload) }() // it's only still there after an error
	if err := writeFile(root, upload, content, size); err != nil {
		return err
	}
	err := root.Rename(upload, name)
	if errors.Is(err, errors.ErrUnsupported) {
		return fmt.Errorf("%w; if this is a mounted bucket, use s3://BUCKET/PREFIX instead", err)
	}
	if err != nil {
		return err
	}
	return syncParents(root, name)
}

func writeFile(root *os.Root, name string, content io.Reader, size int64) (err error) {
	f, err := root.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	// If the Raft log is on the same disk, one sync of a whole backup would delay its writes for seconds.
	const syncBytes = 32 << 20
	for left := size; left > 0; left -= syncBytes {
		if _, err := io.CopyN(f, content, min(left, syncBytes)); err != nil {
			return err
		}
		if err := f.Sync(); err != nil {
			return err
		}
	}
	return nil
}

// syncParents makes a file's name durable, and the names of its folders, which may be new.
func syncParents(root *os.Root, name string) error {
	for name != "." {
		name = path.Dir(name)
		if err := durable.SyncIfSupported(root.Open(name)); err != nil {
			return err
		}
	}
	return nil
}

// Get implements [Place].
func (d Directory) Get(_ context.Context, name string) (io.ReadCloser, error) {
	var f *os.File
	err := d.within(func(root *os.Root) (err error) {
		f, err = root.Open(name)
		return err
	})
	if err != nil {
		return nil, err
	}
	return f, nil
}

// Stat implements [Place].
func (d Directory) Stat(_ context.Context, name string) (f File, err error) {
	err = d.within(func(root *os.Root) error {
		info, err := root.Stat(name)
		if err != nil {
			return err
		}
		f = File{Name: name, Size: info.Size(), Stored: info.ModTime()}
		return nil
	})
	return f, err
}

// List implements [Place].
func (d Directory) List(ctx context.Context, folder string, visit func(File)) error {
	isComplete := func(name string) bool { return !isUpload(name) }
	return d.walk(ctx, folder, isComplete, func(f File) error {
		visit(f)
		return nil
	})
}

// Delete implements [Place]. It also removes the file's folder, if that's empty afterwards.
func (d Directory) Delete(_ context.Context, name string) error {
	return d.within(func(root *os.Root) error {
		if err := root.Remove(name); err != nil {
			return unlessMissing(err)
		}
		_ = root.Remove(path.Dir(name)) // fails while it has other files
		return nil
	})
}

// AbortUploads implements [Place].
func (d Directory) AbortUploads(ctx context.Context, folder string, before time.Time) error {
	return d.walk(ctx, folder, isUpload, func(f File) error {
		if f.Stored.Before(before) {
			return d.Delete(ctx, f.Name)
		}
		return nil
	})
}

// walk visits the files below a folder. Another node may be deleting some of them at the same time.
func (d Directory) walk(ctx context.Context, folder string, wants func(name string) bool, visit func(File) error) error {
	// A Root would stat each file that it lists, which takes a round trip on a share.
	w := walker{files: os.DirFS(string(d)), wants: wants, visit: visit}
	return d.within(func(*os.Root) error { return unlessMissing(w.walk(ctx, path.Clean(folder))) })
}

// walker reads folders in small batches, because a slow share needs minutes for a week of segments, and must
// show progress in the meantime.
type walker struct {
	files fs.FS
	wants func(name string) bool
	visit func(File) error
}

func (w walker) walk(ctx context.Context, folder string) error {
	const batch = 100
	f, err := w.files.Open(folder)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	for ctx.Err() == nil {
		entries, err := f.(fs.ReadDirFile).ReadDir(batch)
		if errors.Is(err, io.EOF) || errors.Is(err, syscall.ENOTDIR) {
			return nil
		}
		if err != nil {
			return err
		}
		resume.KeepAlive(ctx, 0)
		for _, entry := range entries {
			if err := w.enter(ctx, path.Join(folder, entry.Name()), entry); unlessMissing(err) != nil {
				return err
			}
		}
	}
	return context.Cause(ctx)
}

func (w walker) enter(ctx context.Context, name string, entry fs.DirEntry) error {
	// File systems keep such folders for themselves, and only root may read some of them.
	isReserved := entry.Name() == "lost+found" || strings.HasPrefix(entry.Name(), ".")
	if entry.IsDir() && !isReserved {
		return w.walk(ctx, name)
	}
	if entry.IsDir() || !w.wants(name) {
		return nil
	}
	info, err := entry.Info()
	if err != nil {
		return err
	}
	return w.visit(File{Name: name, Size: info.Size(), Stored: info.ModTime()})
}

func unlessMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
