package rclone

import (
	"bytes"
	"context"
	"crypto/md5"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// Move moves a file of the local directory dir. If the name is taken, the contents must be equal. A file in
// a folder goes to the folder with the same name.
func (r Remote) Move(ctx context.Context, dir, name string) error {
	if err := r.folderOf(name).move(ctx, filepath.Join(dir, filepath.Dir(name)), filepath.Base(name)); err != nil {
		return fmt.Errorf("move %s to %s: %w", name, r, err)
	}
	return nil
}

func (r Remote) move(ctx context.Context, dir, name string) error {
	there, err := r.lookUp(ctx, dir, name)
	if err != nil {
		return err
	}
	if err := r.put(ctx, dir, name, there); err != nil {
		return err
	}
	return os.Remove(filepath.Join(dir, name))
}

// Copy copies the files of the local directory dir that match a pattern, unless they are already there. If
// one of them fails, it still tries the others.
func (r Remote) Copy(ctx context.Context, dir, pattern string) error {
	names, err := fs.Glob(os.DirFS(dir), pattern)
	if err != nil {
		return fmt.Errorf("copy to %s: %w", r, err)
	}
	there, err := r.lookUp(ctx, dir, names...)
	if err != nil {
		return fmt.Errorf("copy to %s: %w", r, err)
	}
	var errs []error
	for _, name := range names {
		// Comparing the bytes can mean downloading every backup each night.
		info, err := os.Lstat(filepath.Join(dir, name))
		if err == nil && (!info.Mode().IsRegular() || there[name].Size == info.Size() && there[name].hasTime(info.ModTime())) {
			continue
		}
		if err := r.put(ctx, dir, name, there); err != nil {
			errs = append(errs, fmt.Errorf("copy %s to %s: %w", name, r, err))
		}
	}
	return errors.Join(errs...)
}

// lookUp describes those of dir's files that the place already has. It fails if the place is wrong.
func (r Remote) lookUp(ctx context.Context, dir string, names ...string) (map[string]entry, error) {
	if err := r.Check(ctx, dir); err != nil {
		return nil, err
	}
	there, err := r.list(ctx, names...)
	if err != nil || len(there) < len(names) {
		return there, err
	}
	// The place has them all, so a link, a mount or a server may lead back to dir. A new file shows that.
	probe, err := os.CreateTemp(dir, ".oncelog-probe-")
	if err != nil {
		return nil, err
	}
	seen, err := r.list(ctx, filepath.Base(probe.Name()))
	if len(seen) > 0 {
		err = errSameDirectory
	}
	return there, errors.Join(err, probe.Close(), os.Remove(probe.Name()))
}

// put returns nil once the place has a copy of a file. there is the result of lookUp.
func (r Remote) put(ctx context.Context, dir, name string, there map[string]entry) error {
	path, err := filepath.Abs(filepath.Join(dir, name)) // rclone takes a relative path with a colon for a remote
	if err != nil {
		return err
	}
	backend, err := r.backend(ctx)
	if err != nil {
		return err
	}
	switch _, isTaken := there[name]; {
	case isTaken:
		if err := r.compare(ctx, path); err != nil || !backend.isDisk() {
			return err
		}
		// The run that wrote the copy may have been killed before it synced it.
		return errors.Join(syncPath(filepath.Join(backend.Root, name)), syncPath(backend.Root))
	case backend.isDisk():
		return copyToDisk(ctx, path, backend.Root)
	case backend.showsPartialUploads():
		return r.uploadAndRename(ctx, path)
	}
	return r.uploadObject(ctx, path)
}

// backend describes the kind of a place.
type backend struct {
	Root, String string
	Features     struct{ Move, BucketBased bool }
}

func (r Remote) backend(ctx context.Context) (*backend, error) {
	out, err := call{}.output(ctx, "backend", "features", "--", string(r))
	if err != nil {
		return nil, err
	}
	b := new(backend)
	return b, decode(out, b)
}

func (b *backend) isDisk() bool { return strings.HasPrefix(b.String, "Local file system at ") }

// showsPartialUploads reports whether an upload needs a temporary name.
func (b *backend) showsPartialUploads() bool { return b.Features.Move && !b.Features.BucketBased }

// partialName is the name of a file while it's being written. The next attempt replaces what one has left.
func partialName(name string) string { return "." + name + ".partial" }

// uploadAndRename uploads to a place such as SFTP, where an interrupted upload leaves a part of the file.
func (r Remote) uploadAndRename(ctx context.Context, path string) error {
	name := filepath.Base(path)
	partial := string(r.Join(partialName(name)))
	if err := (call{}).run(ctx, "copyto", "--ignore-times", "--", path, partial); err != nil {
		return err
	}
	// "rclone moveto" ignores --immutable. With this flag, it succeeds without a move if the name is taken.
	if err := (call{}).run(ctx, "moveto", "--ignore-existing", "--", partial, string(r.Join(name))); err != nil {
		return err
	}
	left, err := r.list(ctx, partialName(name))
	if len(left) > 0 {
		return r.compare(ctx, path)
	}
	return err
}

// uploadObject uploads to a bucket, where a file only appears when it's complete.
func (r Remote) uploadObject(ctx context.Context, path string) error {
	upload := func(flags ...string) error {
		args := append([]string{"copy", "--immutable", "--checksum"}, flags...)
		return call{only: []string{filepath.Base(path)}}.run(ctx, append(args, "--", filepath.Dir(path), string(r))...)
	}
	// Without this flag, rclone first creates the bucket, which few keys may do (rclone/rclone#4449).
	err := upload("--s3-no-check-bucket")
	if err != nil && strings.Contains(err.Error(), "NoSuchBucket") {
		if again := upload(); again != nil {
			return fmt.Errorf("the bucket doesn't exist, so check its name; creating it has failed: %w", again)
		}
		return nil
	}
	return err
}

// compare returns an error unless the place's file with the same name has the bytes of a local file.
func (r Remote) compare(ctx context.Context, path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	here, there := md5.New(), md5.New()
	_, err = io.Copy(here, f)
	if err := errors.Join(err, f.Close()); err != nil {
		return err
	}
	// Most places know the checksum, which saves the download.
	file := call{only: []string{filepath.Base(path)}}
	if sum, _ := file.output(ctx, "md5sum", "--", string(r)); bytes.HasPrefix(sum, fmt.Appendf(nil, "%x", here.Sum(nil))) {
		return nil
	}
	file.stdout = there
	if err := file.run(ctx, "cat", "--", string(r)); err != nil || bytes.Equal(here.Sum(nil), there.Sum(nil)) {
		return err
	}
	return errTaken
}

// errTaken means that a file wasn't uploaded, because it would replace another.
var errTaken = errors.New("a different file there has the same name. If something else writes there, use " +
	"another place. Only delete that file if it's cut off")
