package export

import (
	"cmp"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/parquetfile"
)

// Except for finished files and their folders, all names are at the top, start with a dot, and have other
// endings, so that programs that move or read the finished files don't pick them up.
const (
	stateName    = ".oncelog-export.state"
	newStateName = ".oncelog-export.state.new"
	lockName     = ".oncelog-export.lock"

	folderPrefix = parquetfile.FolderKey + "="
	// top is the folder of a name without a slash.
	top = "."
)

func jsonName(first uint64) string  { return fmt.Sprintf("%020d.jsonl.gz", first) }
func draftName(first uint64) string { return fmt.Sprintf(".%020d.draft", first) }

var (
	filePattern  = regexp.MustCompile(`^(?:(\d{20})\.jsonl\.gz|` + folderPrefix + `\d{4}-\d\d-\d\d/(\d{20})\.parquet)$`)
	draftPattern = regexp.MustCompile(`^\.\d{20}\.draft$`)
	// leftoverPattern matches the base names of interrupted uploads: ours, and those of rclone itself.
	leftoverPattern = regexp.MustCompile(`^\.?\d{20}\.(jsonl\.gz|parquet)\.(new|(.+\.)?partial)$`)
	endingPattern   = regexp.MustCompile(`\.(jsonl|jsonl\.gz|parquet)$`)
)

// replacementName returns the hidden name of a file's new content in a place such as SFTP.
func replacementName(name string) string {
	return path.Join(path.Dir(name), "."+path.Base(name)+".new")
}

// replacedName reverses replacementName. It returns "" for other names.
func replacedName(name string) string {
	replaced := path.Join(path.Dir(name), strings.TrimPrefix(strings.TrimSuffix(path.Base(name), ".new"), "."))
	if replacementName(replaced) != name {
		return ""
	}
	return replaced
}

// finished is the first position and the name of a finished file.
type finished struct {
	first uint64
	name  string
}

func (f finished) format() Format {
	if path.Ext(f.name) == ".parquet" {
		return Parquet{}
	}
	return JSONLines{}
}

// finishedFiles returns the finished files among names, of both formats, in the order of their positions.
func finishedFiles(names []string) (files []finished) {
	for _, name := range names {
		if digits := filePattern.FindStringSubmatch(name); digits != nil {
			first, _ := strconv.ParseUint(cmp.Or(digits[1], digits[2]), 10, 64)
			files = append(files, finished{first, name})
		}
	}
	slices.SortFunc(files, func(a, b finished) int { return cmp.Compare(a.first, b.first) })
	return files
}

// newestOf returns the last result of finishedFiles, or zero.
func newestOf(files []finished) finished {
	if len(files) == 0 {
		return finished{}
	}
	return files[len(files)-1]
}

// localFiles returns the directory's finished files. It fails unless they and the bucket's files can all
// belong to this export.
func (e *exporter) localFiles() ([]finished, error) {
	names, err := e.dir.allNames()
	if err != nil {
		return nil, err
	}
	local := finishedFiles(names)
	seen := make(map[uint64]string)
	for _, f := range slices.Concat(local, e.inBucket) {
		if f.format() != e.Format {
			return nil, formatError(f.name+" belongs to", f.format())
		}
		if other, ok := seen[f.first]; ok && other != f.name {
			return nil, fmt.Errorf("%s and %s both cover position %d, so engines may count events twice; "+
				"move the copy, or the files of the other export, elsewhere", other, f.name, f.first)
		}
		seen[f.first] = f.name
	}
	return local, nil
}
