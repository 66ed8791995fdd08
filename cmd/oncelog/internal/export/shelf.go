package export

import (
	"bufio"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/rclone"
)

// shelf is a directory or a bucket whose files can be replaced.
type shelf interface {
	// names returns the names at the top and in the folders of days.
	names(ctx context.Context) ([]string, error)
	// fetch makes some files available to open, instead of the earlier ones.
	fetch(ctx context.Context, names []string) error
	open(name string) (readable, error)
	// replace gives a file the content that write produces. After a crash, the shelf has the whole old file or
	// the whole new file, the latter perhaps still under its [replacementName].
	replace(ctx context.Context, name string, write func(io.Writer) error) error
	rename(ctx context.Context, from, to string) error
	remove(ctx context.Context, name string) error
}

// localShelf is a directory on this machine.
type localShelf struct{ dir directory }

// rewriteName is the name of a file while it's rewritten in a directory. It's a draft that no state commits,
// so even an export deletes it after a crash.
var rewriteName = draftName(math.MaxUint64)

func (s localShelf) names(context.Context) ([]string, error) { return s.dir.allNames() }
func (s localShelf) fetch(context.Context, []string) error   { return nil }
func (s localShelf) open(name string) (readable, error)      { return s.dir.OpenToRead(name) }

func (s localShelf) rename(_ context.Context, from, to string) error { return s.dir.rename(from, to) }

func (s localShelf) remove(_ context.Context, name string) error {
	if err := s.dir.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return s.dir.syncName(name)
}

func (s localShelf) replace(_ context.Context, name string, write func(io.Writer) error) error {
	f, err := s.dir.CreateLike(rewriteName, name)
	if err != nil {
		return err
	}
	if err := writeAndClose(f, write); err != nil {
		_ = s.dir.Remove(rewriteName) // if this fails, the next run deletes it
		return err
	}
	return s.dir.rename(rewriteName, name)
}

func writeAndClose(f file, write func(io.Writer) error) error {
	buffer := bufio.NewWriterSize(f, chunkBytes)
	if err := write(buffer); err != nil {
		return errors.Join(err, f.Close())
	}
	return errors.Join(buffer.Flush(), f.Sync(), f.Close())
}

// remoteShelf is a place that only rclone can reach. Its files pass through a temporary directory.
type remoteShelf struct {
	remote    rclone.Remote
	temporary *lockedDirectory
}

// temporaryPrefix starts the name of a remoteShelf's temporary directory.
const temporaryPrefix = "oncelog-rewrite-"

// newRemoteShelf returns a shelf that the caller must close. The error is [ErrBusy] if another process on this
// machine has a shelf for the same place.
func newRemoteShelf(remote rclone.Remote) (*remoteShelf, error) {
	prefix := fmt.Sprintf("%s%.8x-", temporaryPrefix, sha256.Sum256([]byte(strings.TrimRight(string(remote), "/"))))
	own, err := os.MkdirTemp("", prefix)
	if err != nil {
		return nil, err
	}
	temporary, err := lockExisting(own)
	if err != nil {
		return nil, errors.Join(err, os.RemoveAll(own))
	}
	s := &remoteShelf{remote, temporary}
	// A process that was killed has left downloads, which may contain the events that it was erasing.
	all, _ := filepath.Glob(filepath.Join(filepath.Dir(own), temporaryPrefix+"*"))
	for _, other := range all {
		if other != own && errors.Is(removeUnlocked(other), ErrBusy) && strings.HasPrefix(filepath.Base(other), prefix) {
			s.close()
			return nil, ErrBusy
		}
	}
	return s, nil
}

func removeUnlocked(dir string) error {
	d, err := lockExisting(dir)
	if err != nil {
		return err
	}
	defer d.unlock()
	return os.RemoveAll(dir)
}

func (s *remoteShelf) close() {
	_ = os.RemoveAll(s.temporary.Name()) // if this fails, the next run deletes it
	s.temporary.unlock()
}

// downloads is a folder of the temporary directory.
const downloads = "downloads"

func (s *remoteShelf) names(ctx context.Context) ([]string, error) {
	return s.remote.NamesWithFolders(ctx, folderPrefix)
}

func (s *remoteShelf) fetch(ctx context.Context, names []string) error {
	if err := s.temporary.RemoveAll(downloads); err != nil {
		return err
	}
	return s.remote.Download(ctx, filepath.Join(s.temporary.Name(), downloads), names...)
}

func (s *remoteShelf) open(name string) (readable, error) {
	return s.temporary.OpenToRead(path.Join(downloads, name))
}

func (s *remoteShelf) replace(ctx context.Context, name string, write func(io.Writer) error) error {
	upload := path.Base(name)
	f, err := s.temporary.Create(upload)
	if err != nil {
		return err
	}
	defer func() { _ = s.temporary.Remove(upload) }() // if this fails, close deletes it
	if err := writeAndClose(f, write); err != nil {
		return err
	}
	return s.remote.Replace(ctx, filepath.Join(s.temporary.Name(), upload), name, replacementName(name))
}

func (s *remoteShelf) rename(ctx context.Context, from, to string) error {
	return s.remote.Rename(ctx, from, to)
}

func (s *remoteShelf) remove(ctx context.Context, name string) error {
	return s.remote.Remove(ctx, name)
}
