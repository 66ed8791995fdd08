package rclone

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
)

// LocalPath returns the directory on this machine that the place names, or "" if it's elsewhere. A plain
// path needs no rclone.
func (r Remote) LocalPath(ctx context.Context) (string, error) {
	if first, _, _ := strings.Cut(string(r), "/"); !strings.Contains(first, ":") {
		return string(r), nil
	}
	b, err := r.backend(ctx)
	if err != nil || !b.isDisk() {
		return "", err
	}
	return b.Root, nil
}

// Replace replaces the file with a name by the local file at path, which must have the same base name.
//
// A bucket always has either the old or the new file. A place such as SFTP first gets the new file under the
// name temporary. rclone then deletes the old file before it renames the new one, so if that is interrupted,
// the caller must complete it with [Remote.Rename].
func (r Remote) Replace(ctx context.Context, path, name, temporary string) error {
	if err := r.replace(ctx, path, name, temporary); err != nil {
		return fmt.Errorf("replace %s in %s: %w", name, r, err)
	}
	return nil
}

func (r Remote) replace(ctx context.Context, path, name, temporary string) error {
	path, err := filepath.Abs(path) // rclone takes a relative path with a colon for a remote
	if err != nil {
		return err
	}
	b, err := r.backend(ctx)
	if err != nil {
		return err
	}
	if b.showsPartialUploads() {
		if err := (call{}).run(ctx, "copyto", "--ignore-times", "--", path, string(r.Join(temporary))); err != nil {
			return err
		}
		return r.Rename(ctx, temporary, name)
	}
	// If rclone's own check of an upload fails, as it does with KMS encryption, it deletes the file. That
	// would lose all of its events, because the old file is gone by then.
	err = call{}.run(ctx, "copyto", "--ignore-times", "--ignore-checksum", "--ignore-size", "--s3-no-check-bucket",
		"--", path, string(r.Join(name)))
	if err != nil {
		return err
	}
	err = r.folderOf(name).compare(ctx, path)
	if errors.Is(err, errTaken) {
		return errors.New("the file there differs from what was just uploaded; check what else writes there")
	}
	return err
}

// Rename renames a file, even if the new name is taken.
func (r Remote) Rename(ctx context.Context, from, to string) error {
	return call{}.run(ctx, "moveto", "--ignore-times", "--", string(r.Join(from)), string(r.Join(to)))
}

// Remove deletes a file.
func (r Remote) Remove(ctx context.Context, name string) error {
	if err := (call{}).run(ctx, "deletefile", "--", string(r.Join(name))); err != nil {
		return fmt.Errorf("delete %s in %s: %w", name, r, err)
	}
	return nil
}
