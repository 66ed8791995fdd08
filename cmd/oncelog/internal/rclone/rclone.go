// Package rclone puts files into a bucket, or any other place that the program rclone can reach, and gets
// them back. A file appears there complete or not at all, and moving or copying never replaces one. rclone takes
// its settings from its own file and variables.
package rclone

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// Remote is a directory as rclone names it, such as s3:bucket/usage or /mnt/archive.
type Remote string

// Join returns the place of a name in the directory.
func (r Remote) Join(name string) Remote {
	if strings.HasSuffix(string(r), ":") { // with a slash, an SFTP path would no longer start at home
		return r + Remote(name)
	}
	return Remote(strings.TrimRight(string(r), "/") + "/" + name)
}

// folderOf returns the place of the folder that a name is in.
func (r Remote) folderOf(name string) Remote {
	if !strings.Contains(name, "/") {
		return r
	}
	return r.Join(path.Dir(name))
}

var errSameDirectory = errors.New("it's the same directory as --dir; name a place on another disk or machine")

// Check returns an error if the place is a local path that can't be meant for the files of the directory dir.
func (r Remote) Check(ctx context.Context, dir string) error {
	first, rest, _ := strings.Cut(string(r), "/")
	if strings.Contains(first, ":") {
		return nil
	}
	here, errHere := filepath.Abs(dir)
	there, errThere := filepath.Abs(string(r))
	if here == there && errHere == nil && errThere == nil {
		return errSameDirectory
	}
	if first == "" {
		return nil
	}
	isMistake, err := lacksColon(ctx, first)
	if err != nil || !isMistake {
		return err
	}
	return fmt.Errorf("without a colon, that is a directory on this machine; "+
		"write %s:%s for a remote, or ./%s for the directory", first, rest, r)
}

// lacksColon reports whether the first part of a relative path is the name of a remote or a back end.
func lacksColon(ctx context.Context, name string) (bool, error) {
	remotes, err := call{}.output(ctx, "listremotes")
	if err != nil {
		return false, err
	}
	if slices.Contains(strings.Fields(string(remotes)), name+":") {
		return true, nil // an existing directory may only be the result of the same mistake
	}
	// These back ends aren't services, and their names are common for directories.
	if _, err := os.Stat(name); err == nil || slices.Contains([]string{"archive", "cache", "local"}, name) {
		return false, nil
	}
	backends, err := call{}.output(ctx, "help", "backends")
	return strings.Contains(string(backends), "\n  "+name+" "), err
}

// entry describes a file in the directory.
type entry struct {
	Path    string
	IsDir   bool
	Size    int64
	ModTime string
}

// hasTime reports whether the file was modified at a time. Some places only keep whole seconds.
func (e entry) hasTime(t time.Time) bool {
	modified, err := time.Parse(time.RFC3339, e.ModTime)
	return err == nil && modified.Sub(t).Abs() < time.Second
}

// list describes the directory's files, or only those with the given names.
func (r Remote) list(ctx context.Context, only ...string) (map[string]entry, error) {
	return r.listWith(ctx, only, "--files-only")
}

func (r Remote) listWith(ctx context.Context, only []string, flags ...string) (map[string]entry, error) {
	const directoryNotFound = 3
	// On S3, a file's type and time take one more request.
	args := append([]string{"lsjson", "--no-mimetype", fmt.Sprint("--no-modtime=", len(only) == 0)}, flags...)
	out, err := call{only: only, isListing: len(only) == 0}.output(ctx, append(args, "--", string(r))...)
	files := make(map[string]entry)
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() == directoryNotFound {
		return files, nil
	}
	if err != nil {
		return nil, err
	}
	var entries []entry
	if err := decode(out, &entries); err != nil {
		return nil, err
	}
	for _, e := range entries {
		files[e.Path] = e
	}
	return files, nil
}

func decode(output []byte, v any) error {
	if err := json.Unmarshal(output, v); err != nil {
		return fmt.Errorf("rclone's output isn't the expected JSON (%w); check the variables RCLONE_*", err)
	}
	return nil
}

// Names returns the sorted names of the directory's files. A directory that doesn't exist yet has none. Given
// any names, it only looks for those, which takes the same time however many files there are.
func (r Remote) Names(ctx context.Context, only ...string) ([]string, error) {
	files, err := r.list(ctx, only...)
	if err != nil {
		return nil, fmt.Errorf("list %s: %w", r, err)
	}
	return slices.Sorted(maps.Keys(files)), nil
}

// NamesWithFolders returns the sorted names of the files in the directory, and in its folders that start with
// prefix. The prefix must not contain wildcards.
func (r Remote) NamesWithFolders(ctx context.Context, prefix string) ([]string, error) {
	// A recursive listing reads everything below a bucket's directory, so it's only worth it for such a folder.
	entries, err := r.listWith(ctx, nil, "--files-only=false")
	isWanted := func(e entry) bool { return e.IsDir && strings.HasPrefix(e.Path, prefix) }
	if slices.ContainsFunc(slices.Collect(maps.Values(entries)), isWanted) {
		// With --fast-list, a bucket takes one request for 1,000 files, instead of one for each folder.
		entries, err = r.listWith(ctx, nil, "--recursive", "--fast-list", "--include=/*", "--include=/"+prefix+"*/*")
	}
	if err != nil {
		return nil, fmt.Errorf("list %s: %w", r, err)
	}
	maps.DeleteFunc(entries, func(_ string, e entry) bool { return e.IsDir })
	return slices.Sorted(maps.Keys(entries)), nil
}

// AllNames returns the sorted names of the files in the directory, and in its folders at any depth.
func (r Remote) AllNames(ctx context.Context) ([]string, error) {
	// Only root can read lost+found, which is at the top of most disks.
	files, err := r.listWith(ctx, nil, "--recursive", "--fast-list", "--files-only", "--exclude=/lost+found/**")
	if err != nil {
		return nil, fmt.Errorf("list %s: %w", r, err)
	}
	return slices.Sorted(maps.Keys(files)), nil
}

// ReadFile returns the content of a file in the directory, or in one of its folders.
func (r Remote) ReadFile(ctx context.Context, name string) ([]byte, error) {
	out, err := r.folderOf(name).readFile(ctx, path.Base(name))
	if err != nil {
		return nil, fmt.Errorf("read %s in %s: %w", name, r, err)
	}
	return out, nil
}

func (r Remote) readFile(ctx context.Context, name string) ([]byte, error) {
	files, err := r.list(ctx, name)
	if err != nil {
		return nil, err
	}
	out, err := call{only: []string{name}}.output(ctx, "cat", "--", string(r))
	if err != nil {
		return nil, err
	}
	// The caller would blame the file, and someone might delete it.
	if size := files[name].Size; size >= 0 && size != int64(len(out)) {
		return nil, fmt.Errorf("rclone has printed %d bytes for a file of %d; check the variables RCLONE_*", len(out), size)
	}
	return out, nil
}

// Download copies one or more files into the local directory dir. It leaves out missing files.
func (r Remote) Download(ctx context.Context, dir string, names ...string) error {
	dir, err := filepath.Abs(dir) // rclone takes a relative path with a colon for a remote
	if err != nil {
		return fmt.Errorf("download from %s: %w", r, err)
	}
	err = call{only: names}.run(ctx, "copy", "--", string(r), dir)
	if err != nil {
		return fmt.Errorf("download from %s: %w", r, err)
	}
	return nil
}
