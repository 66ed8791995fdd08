package export

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/klauspost/compress/gzip"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/parquetfile"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/rclone"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// A stray is a file that isn't where an export would put it. People move, rename and unpack exported files, and an
// erasure that overlooked them would wrongly report that the events are gone.
//
// An erasure only reads the strays in subfolders. An export leaves no state in the place that it moves its files to, so
// nothing shows whether such a file was moved there, or belongs to another export.

var (
	// basePattern matches the name of an exported file without its folder.
	basePattern = regexp.MustCompile(`^\d{20}\.(jsonl\.gz|parquet)$`)
	// dayPattern matches the name of a day's folder.
	dayPattern = regexp.MustCompile(`^` + folderPrefix + `\d{4}-\d\d-\d\d$`)
	// packedPattern matches an exported file or folder that another program has compressed.
	packedPattern = regexp.MustCompile(
		`(\d{20}\.(jsonl|parquet)|` + folderPrefix + `)[^/]*\.(7z|bz2|gz|lz4|tar|tgz|xz|zip|zst)$`)
	// likelyPattern matches the base names that are worth a download.
	likelyPattern = regexp.MustCompile(`(?i)\d{20}|\.(json|ndjson|gz|parquet)`)
	// linePattern matches the start of exported JSON lines.
	linePattern = regexp.MustCompile(`^\{"id":\d+,"topic":"[^"]+","event_id":`)
)

// Skipped is a file or a folder that may still have selected events after an erasure.
type Skipped struct {
	Name   string `json:"name"`
	Reason string `json:"reason"`
	// Place is set for a folder that may be another export. An erasure of that place reaches its events.
	Place string `json:"-"`
}

// addLocalStrays adds the strays at any depth of the directory that was added last.
func (set *FileSet) addLocalStrays(dir string) {
	var names []string
	_ = fs.WalkDir(os.DirFS(dir), top, func(name string, entry fs.DirEntry, err error) error { // This never fails.
		full := filepath.Join(dir, name)
		switch {
		// Only root can read lost+found, which is at the top of most disks.
		case errors.Is(err, fs.ErrNotExist), errors.Is(err, fs.ErrPermission) && name == "lost+found":
		case err != nil:
			set.unlisted = append(set.unlisted, Skipped{Name: name + "/", Reason: err.Error()})
		case entry.IsDir() && name != top && (isSameDirectory(full, set.Dir) || isSameDirectory(full, set.Place)):
			return fs.SkipDir // It's the file set's other part.
		case entry.Type().IsRegular():
			names = append(names, name)
		// Like an export, the file set follows the links that have an export's names.
		case entry.Type() == fs.ModeSymlink && !strings.HasPrefix(name, folderPrefix) && !filePattern.MatchString(name):
			set.Links = append(set.Links, name)
		}
		return nil
	})
	set.parts[0].addStrays(dir, names)
}

// addRemoteStrays is like addLocalStrays, but rules out most unrelated files by their names.
func (set *FileSet) addRemoteStrays(ctx context.Context, s *remoteShelf) {
	names, err := s.remote.AllNames(ctx)
	if err != nil {
		set.unlisted = append(set.unlisted, Skipped{Name: "*/", Reason: err.Error()})
	}
	set.parts[0].addStrays(set.Place, slices.DeleteFunc(names, func(name string) bool {
		base := path.Base(name)
		return !likelyPattern.MatchString(base) && !packedPattern.MatchString(base)
	}))
}

// addStrays adds those of a shelf's names that the part doesn't have yet.
func (p *part) addStrays(place string, names []string) {
	p.place = place
	isKnown := make(map[string]bool)
	for _, f := range p.files {
		isKnown[f.storedAs] = true
	}
	for _, name := range p.leftovers {
		isKnown[name] = true
	}
	for _, name := range names {
		if isKnown[name] {
			continue
		}
		f := &listedFile{finished: finished{name: name}, storedAs: name, isStray: true, owner: ownerOf(name)}
		if f.owner == "" && isOnlyCopy(name, names) {
			f.name = replacedName(name)
		}
		p.files = append(p.files, f)
	}
}

// isOnlyCopy reports whether a name is the [replacementName] of an exported file that isn't among the names.
func isOnlyCopy(name string, names []string) bool {
	original := replacedName(name)
	return basePattern.MatchString(path.Base(original)) && !slices.Contains(names, original)
}

// ownerOf returns the subfolder that would be the place of a file's export, or "" for the top.
func ownerOf(name string) string {
	folder := path.Dir(name)
	if dayPattern.MatchString(path.Base(folder)) && strings.Contains(path.Base(name), ".parquet") {
		folder = path.Dir(folder)
	}
	if folder == top {
		return ""
	}
	return folder + "/"
}

// isTemporary reports whether an export or an erasure may still be writing a file with this name.
func isTemporary(name string) bool {
	return draftPattern.MatchString(path.Base(name)) || leftoverPattern.MatchString(path.Base(name))
}

var (
	errRenamed = errors.New("it looks like an exported file that was renamed, packed or unpacked; " +
		"restore its name and format, or delete it")
	errOtherExport = errors.New("it has selected events, but its files may belong to another export")
	errOtherLog    = errors.New("its positions may be another log's; select the events by a condition, or move the file back")
)

// obstacleFor returns why the erasure must not change a file, or nil.
func (e *Erasure) obstacleFor(f *listedFile) error {
	switch {
	case f.owner != "":
		return errOtherExport
	case f.isStray && (len(e.ids) > 0 || e.query.After > 0 || e.query.Before > 0):
		return errOtherLog
	}
	return nil
}

// checkTemporary returns errOtherExport if a temporary file shows selected events. It may be incomplete, so it's
// no failure if the file can't be read.
func (e *Erasure) checkTemporary(c contents, excerpt *query.Excerpt) error {
	c.name = jsonName(0) // A draft's name doesn't show its format.
	if parquetfile.HasEvents(c.compressed) {
		c.name = ".parquet"
	}
	if found, _ := e.searchFile(c, excerpt, func(*oncelog.Record) {}); found.Erased > 0 {
		return errOtherExport
	}
	return nil
}

// checkUnaffected returns the obstacle if a file has selected events, or the reason why it can't tell.
func (e *Erasure) checkUnaffected(c contents, excerpt *query.Excerpt, obstacle error) error {
	found, err := e.searchFile(c, excerpt, func(*oncelog.Record) {})
	if err == nil && found.Erased > 0 {
		return obstacle
	}
	return err
}

// Skipped returns what may still have selected events, although Search and Erase have succeeded.
func (e *Erasure) Skipped() []Skipped {
	all := slices.Clone(e.set.unlisted)
	for _, p := range e.set.parts {
		for _, f := range p.files {
			switch {
			case errors.Is(f.failure, errOtherExport):
				place := rclone.Remote(p.place).Join(f.owner)
				all = append(all, Skipped{Name: f.owner, Reason: f.failure.Error(), Place: string(place)})
			case f.failure != nil:
				all = append(all, Skipped{Name: f.name, Reason: f.failure.Error()})
			}
		}
	}
	slices.SortStableFunc(all, func(a, b Skipped) int { return cmp.Compare(a.Name, b.Name) })
	return slices.Compact(all)
}

// Unrelated returns the files in [FileSet.Ignored] that didn't look like an export to Search.
func (e *Erasure) Unrelated() (names []string) {
	for _, f := range e.set.files() {
		if f.failure == nil && !basePattern.MatchString(path.Base(f.name)) && slices.Contains(e.set.Ignored, f.name) {
			names = append(names, f.name)
		}
	}
	return names
}

func checkUnrelated(c contents) error {
	if c.looksExported() {
		return errRenamed
	}
	return nil
}

// looksExported reports whether a file with any name seems to have exported events.
func (c contents) looksExported() bool {
	if packedPattern.MatchString(c.name) || parquetfile.HasEvents(c.compressed) {
		return true
	}
	fromStart := func() io.Reader { return io.NewSectionReader(c.compressed, 0, c.compressed.Size()) }
	text := fromStart()
	if unpacked, err := gzip.NewReader(fromStart()); err == nil {
		text = unpacked
	}
	start, _ := bufio.NewReader(text).Peek(1024) // The file may be shorter.
	return linePattern.Match(start)
}
