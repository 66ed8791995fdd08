package export

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
)

// Bucket is the place that finished files are moved to.
type Bucket interface {
	// Names returns the names of all files at the top or, faster, those of the given names that exist.
	Names(ctx context.Context, only ...string) ([]string, error)
	// NamesWithFolders returns the names of all files at the top, and in the folders that start with prefix.
	NamesWithFolders(ctx context.Context, prefix string) ([]string, error)
	ReadFile(ctx context.Context, name string) ([]byte, error)
	// Move moves a file out of the directory dir. It fails if the name belongs to a file with other content.
	Move(ctx context.Context, dir, name string) error
}

// listBucket finds out which files the bucket has. A run can't do without that: only the bucket shows
// that the directory was lost, or was set back to an earlier state.
func (e *exporter) listBucket(ctx context.Context) error {
	if e.Bucket == nil {
		return nil
	}
	if isCurrent, err := e.isBucketCurrent(ctx); isCurrent || err != nil {
		e.inBucket = []finished{e.state.File.finished()}
		return err
	}
	names, err := e.Bucket.NamesWithFolders(ctx, folderPrefix)
	e.inBucket = finishedFiles(names)
	return err
}

// isBucketCurrent reports whether two names show that the bucket ends with the state's file. That saves
// listing it, which takes long with a file for each minute.
func (e *exporter) isBucketCurrent(ctx context.Context) (bool, error) {
	if e.Format != (JSONLines{}) {
		return false, nil // the next file could be in any folder
	}
	names, err := e.dir.Names(top)
	if err != nil || len(finishedFiles(names)) > 0 ||
		!e.state.Selection.isAll() || !e.state.hasFile() || e.Resume || e.Place != e.state.Place {
		return false, err
	}
	names, err = e.Bucket.Names(ctx, e.state.File.Name, jsonName(e.state.nextFile()))
	return slices.Equal(names, []string{e.state.File.Name}), err
}

// checkOverlap returns an error if the bucket's newest file has events of the directory's later files. That
// happens if another machine has resumed the export while this one still had a file to move.
func (e *exporter) checkOverlap(ctx context.Context) error {
	local, err := e.localFiles()
	own, newest := append(local, e.state.File.finished()), newestOf(e.inBucket)
	i := slices.IndexFunc(own, func(f finished) bool { return f.first >= newest.first })
	if err != nil || newest.first == 0 || i < 0 || own[i] == newest { // Move compares files with the same name
		return err
	}
	compressed, err := e.Bucket.ReadFile(ctx, newest.name)
	if err != nil {
		return err
	}
	f, _, err := contents{newest, bytes.NewReader(compressed)}.describe()
	if err != nil && !errors.Is(err, errEmptied) {
		return fmt.Errorf("the bucket's %w; replace it with an intact copy, or move it elsewhere", err)
	}
	if f.LastEvent >= own[i].first {
		return &StuckError{
			fmt.Sprintf("the bucket's %s already has events of %s", f.Name, own[i].name),
			"if another machine has taken over, stop one of the two exports. " +
				"To continue here, empty the directory and run once with --resume",
		}
	}
	return nil
}

// moveFiles moves the directory's finished files to the bucket. It moves the oldest first, and stops at
// the first error, so that the bucket never lacks a file before its newest one. Resuming relies on that.
func (e *exporter) moveFiles(ctx context.Context) error {
	if e.Bucket == nil {
		return nil
	}
	local, err := e.localFiles()
	if err != nil {
		return err
	}
	for _, f := range local {
		// An export that started over elsewhere cuts the same events into files with other names.
		if f.first < newestOf(e.inBucket).first && !slices.Contains(e.inBucket, f) {
			return &StuckError{
				fmt.Sprintf("the bucket has newer files than %s, and may already have its events", f.name),
				"if it has, empty the directory and run once with --resume, or else move the file yourself",
			}
		}
		if err := e.Bucket.Move(ctx, e.Dir, f.name); err != nil {
			return err
		}
		e.OnMove(f.name)
		if folder := path.Dir(f.name); folder != top {
			_ = e.dir.Remove(folder) // this fails while the folder has more files
		}
	}
	return nil
}
