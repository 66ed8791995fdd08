package export

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/parquetfile"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/rclone"
)

// FileSetOptions names the files of a [FileSet].
type FileSetOptions struct {
	// Place is a directory, or a remote of rclone. If an export moves its files there, Dir may name the
	// export's directory, for the files that it hasn't moved yet.
	Place, Dir string
	// DryRun changes nothing, and lets exports run.
	DryRun bool
	// WithStrays includes the files in all subfolders, and those with other names. Only an [Erasure] can handle them.
	WithStrays bool
	// OnProgress is called with the number of files that a step, such as "searching", has completed.
	OnProgress func(step string, done, all uint64)
}

// FileSet is the files that an export has committed. It replaces one file at a time, under the same name, and
// never changes the export's state. So it needs no record of its progress: after a crash, it starts over.
type FileSet struct {
	FileSetOptions
	// HasState reports whether the set includes the export's own directory.
	HasState bool
	// Ignored has the files that have the ending of an exported file, but not its name.
	Ignored []string
	// Links has the symbolic links that the search for strays hasn't followed.
	Links []string
	// MovesTo is the place that the export has moved files to, or "" if there is no state that names one.
	MovesTo string

	// parts has the bucket before the directory, which has the newer files.
	parts   []*part
	closers []func()
	// unlisted has the folders that couldn't be searched for strays.
	unlisted []Skipped
}

// part is the share of a file set that is on one shelf.
type part struct {
	shelf
	// place is the shelf's directory or remote. It's only set with the strays.
	place string
	files []*listedFile
	// leftovers are temporary files. Nobody needs them, but they may contain any event.
	leftovers []string
	hasState  bool
}

// listedFile is a committed file, or a stray.
type listedFile struct {
	finished
	// storedAs differs from name if a crash has left the file as a draft, or under its [replacementName].
	storedAs string
	isStray  bool
	// owner is the subfolder of the other export that a stray may belong to, or "". Such a file never changes.
	owner string
	// failure is why a stray couldn't be read or rewritten. That must not keep events in the other files.
	failure error
}

var errNoFiles = errors.New("there are no exported files; name the directory or the remote that has files such as " +
	jsonName(1) + ", or folders such as " + folderPrefix + "2027-01-01")

// OpenFileSet lists an export's files, and keeps exports out of its directory until the file set is closed.
// It cleans up after any export or rewrite that has crashed.
func OpenFileSet(ctx context.Context, o FileSetOptions) (*FileSet, error) {
	set := &FileSet{FileSetOptions: o}
	if err := set.open(ctx); err != nil {
		set.Close()
		return nil, err
	}
	if err := set.tidy(ctx); err != nil {
		set.Close()
		return nil, err
	}
	return set, nil
}

// Close releases the locks, and deletes the downloads.
func (set *FileSet) Close() {
	for _, closer := range set.closers {
		closer()
	}
}

func (set *FileSet) open(ctx context.Context) error {
	if set.Dir == "" {
		if err := set.addPlace(ctx); err != nil {
			return err
		}
		if set.MovesTo != "" {
			return fmt.Errorf("this export moves its files to %s, so name that place, and add --dir %s", set.MovesTo, set.Place)
		}
		return requireFiles(set.parts...)
	}
	if err := set.addDirectory(ctx, set.Dir); err != nil {
		return fmt.Errorf("--dir %s: %w", set.Dir, err)
	}
	switch {
	case isSameDirectory(set.Dir, set.Place): // for an export whose earlier place is gone
		return requireFiles(set.parts...)
	case !set.HasState && !set.parts[0].isExport():
		return fmt.Errorf("--dir %s: no export has used this directory; give the --dir of the export", set.Dir)
	case set.MovesTo != "" && !set.HasBucket():
		return fmt.Errorf("the export in %s moves its files to %s, so name that place", set.Dir, set.MovesTo)
	}
	if err := set.addPlace(ctx); err != nil {
		return err
	}
	if set.MovesTo == "" {
		return requireFiles(set.parts[0]) // the directory's files must not hide a misspelled place
	}
	return requireFiles(set.parts...)
}

// HasBucket reports whether the file set's place is MovesTo.
func (set *FileSet) HasBucket() bool { return set.MovesTo == strings.TrimRight(set.Place, "/") }

func isSameDirectory(a, b string) bool {
	infoA, errA := os.Stat(a)
	infoB, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(infoA, infoB)
}

func requireFiles(parts ...*part) error {
	if !slices.ContainsFunc(parts, (*part).isExport) {
		return errNoFiles
	}
	return nil
}

// isExport reports whether the part has an export's files. Strays in subfolders don't show that, because someone
// may have named the parent of several exports by mistake.
func (p *part) isExport() bool {
	return slices.ContainsFunc(p.files, func(f *listedFile) bool {
		isAtTop := f.owner == "" && basePattern.MatchString(f.name)
		return !f.isStray || isAtTop || p.hasState && likelyPattern.MatchString(f.name)
	})
}

func (set *FileSet) addPlace(ctx context.Context) error {
	dir, err := rclone.Remote(set.Place).LocalPath(ctx)
	if err != nil {
		return err
	}
	if dir != "" {
		return set.addDirectory(ctx, dir)
	}
	remote, err := newRemoteShelf(rclone.Remote(set.Place))
	if err != nil {
		return err
	}
	set.closers = append(set.closers, remote.close)
	if err := set.add(ctx, remote, File{}); err != nil {
		return err
	}
	if set.WithStrays {
		set.addRemoteStrays(ctx, remote)
	}
	return nil
}

func (set *FileSet) addDirectory(ctx context.Context, dir string) error {
	open := lockExisting
	if set.DryRun {
		open = openUnlocked
	}
	files, err := open(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return errors.New("there is no such directory; a remote needs a colon, as in s3:bucket/usage")
	}
	if err != nil {
		return err
	}
	set.closers = append(set.closers, files.unlock)
	if err := set.addFiles(ctx, files); err != nil {
		return err
	}
	if set.WithStrays {
		set.addLocalStrays(dir)
	}
	return nil
}

func (set *FileSet) addFiles(ctx context.Context, files fileSystem) error {
	dir := directory{files}
	recorded, err := dir.load()
	if err != nil && !errors.Is(err, errCorrupted) {
		return err
	}
	if recorded == nil {
		return set.add(ctx, localShelf{dir}, File{})
	}
	set.HasState = true
	set.MovesTo = cmp.Or(set.MovesTo, recorded.Place)
	return set.add(ctx, localShelf{dir}, recorded.File)
}

// add sorts out a shelf's files, and puts them before the others. committed is the file that its state names.
func (set *FileSet) add(ctx context.Context, s shelf, committed File) error {
	names, err := s.names(ctx)
	if err != nil {
		return err
	}
	slices.Sort(names)
	p := &part{shelf: s, hasState: slices.Contains(names, stateName)}
	var unrevealed []*listedFile
	for _, f := range finishedFiles(names) {
		p.files = append(p.files, &listedFile{finished: f, storedAs: f.name})
	}
	for _, name := range names {
		original := finishedFiles([]string{replacedName(name)})
		switch {
		case name == draftName(committed.First):
			// It stays a draft, because only the export knows who should own its folder.
			unrevealed = append(unrevealed, &listedFile{finished: committed.finished(), storedAs: name})
		case len(original) > 0 && !slices.Contains(names, original[0].name):
			unrevealed = append(unrevealed, &listedFile{finished: original[0], storedAs: name})
		case isOnlyCopy(name, names): // It's a stray's.
		case draftPattern.MatchString(name), leftoverPattern.MatchString(path.Base(name)):
			p.leftovers = append(p.leftovers, name)
		case endingPattern.MatchString(name) && !filePattern.MatchString(name):
			set.Ignored = append(set.Ignored, name)
		}
	}
	p.files = append(p.files, unrevealed...)
	set.parts = slices.Insert(set.parts, 0, p)
	return nil
}

// files returns the files of all parts.
func (set *FileSet) files() (all []*listedFile) {
	for _, p := range set.parts {
		all = append(all, p.files...)
	}
	return all
}

// tidy deletes the leftovers, and completes an interrupted replacement.
func (set *FileSet) tidy(ctx context.Context) error {
	if set.DryRun {
		return nil
	}
	for _, p := range set.parts {
		for _, name := range p.leftovers {
			if err := p.remove(ctx, name); err != nil {
				return err
			}
		}
	}
	isReplacement := func(f *listedFile) bool { return f.storedAs == replacementName(f.name) }
	return set.each(ctx, "renaming", isReplacement, func(s shelf, f *listedFile, c contents) error {
		// The upload may be incomplete, if it was someone else who removed the old file.
		if _, err := f.format().read(c, func(oncelog.Record) {}); err != nil {
			return c.unreadable(err)
		}
		if err := s.rename(ctx, f.storedAs, f.name); err != nil {
			return err
		}
		f.storedAs = f.name
		return nil
	})
}

// filesPerFetch limits the disk space for downloads. Each fetch starts rclone, and may have to log in.
const filesPerFetch = 32

// fetches divides files into downloads. The strays come last and have their own, which may fail.
func fetches(files []*listedFile) [][]*listedFile {
	own := slices.IndexFunc(files, func(f *listedFile) bool { return f.isStray })
	if own < 0 {
		own = len(files)
	}
	all := slices.Collect(slices.Chunk(files[:own], filesPerFetch))
	return slices.AppendSeq(all, slices.Chunk(files[own:], filesPerFetch))
}

// each calls use with those files that are wanted, one at a time.
func (set *FileSet) each(
	ctx context.Context, step string, wanted func(*listedFile) bool, use func(shelf, *listedFile, contents) error,
) error {
	among := func(files []*listedFile) []*listedFile {
		return slices.DeleteFunc(slices.Clone(files), func(f *listedFile) bool { return !wanted(f) })
	}
	done, all := uint64(0), uint64(len(among(set.files())))
	for _, p := range set.parts {
		for _, some := range fetches(among(p.files)) {
			var names []string
			for _, f := range some {
				names = append(names, f.storedAs)
			}
			fetchErr := p.fetch(ctx, names)
			for _, f := range some {
				err := fetchErr
				if err == nil {
					err = p.read(ctx, f, use)
				}
				if err != nil && (!f.isStray || ctx.Err() != nil) {
					return err
				}
				f.failure = err
				done++
				set.OnProgress(step, done, all)
			}
		}
	}
	return nil
}

func (p *part) read(ctx context.Context, f *listedFile, use func(shelf, *listedFile, contents) error) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	opened, err := p.open(f.storedAs)
	if err != nil && f.isStray && !likelyPattern.MatchString(path.Base(f.name)) {
		return nil // Nothing suggests that it's an exported file.
	}
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%s was moved away just now; stop what moves the files, and repeat the command", f.name)
	}
	if err != nil {
		return err
	}
	defer func() { _ = opened.Close() }() // it was only read
	err = use(p.shelf, f, contents{f.finished, interruptible{ctx, opened}})
	if err != nil && f.storedAs != f.name {
		return fmt.Errorf("%w (the file still has the hidden name %s)", err, f.storedAs)
	}
	return err
}

// interruptible is a file that can't be read after a context has ended.
type interruptible struct {
	ctx context.Context
	readable
}

func (f interruptible) ReadAt(p []byte, offset int64) (int, error) {
	if err := f.ctx.Err(); err != nil {
		return 0, err
	}
	return f.readable.ReadAt(p, offset)
}

func everyFile(*listedFile) bool { return true }

// Repair rewrites each file for which [parquetfile.NeedsRepair] is true, and calls onFile after that.
func (set *FileSet) Repair(ctx context.Context, onFile func(name string)) error {
	isParquet := func(f *listedFile) bool { return f.format() == Parquet{} }
	return set.each(ctx, "repairing", isParquet, func(s shelf, f *listedFile, c contents) error {
		isFlawed, err := parquetfile.NeedsRepair(c.compressed)
		if err != nil {
			return c.unreadable(err)
		}
		if !isFlawed {
			return nil
		}
		if !set.DryRun {
			repair := func(out io.Writer) error { return parquetfile.Repair(out, c.compressed) }
			if err := s.replace(ctx, f.storedAs, repair); err != nil {
				return fmt.Errorf("%s: %w", f.name, err)
			}
		}
		onFile(f.name)
		return nil
	})
}
