package export

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"strconv"
)

// Except for finished files, all names start with a dot and don't end in .jsonl.gz, so that programs
// that move or read the finished files don't pick them up.
const (
	stateName    = ".oncelog-export.state"
	newStateName = ".oncelog-export.state.new"
	lockName     = ".oncelog-export.lock"
)

func fileName(first uint64) string  { return fmt.Sprintf("%020d.jsonl.gz", first) }
func draftName(first uint64) string { return fmt.Sprintf(".%020d.draft", first) }

var (
	filePattern  = regexp.MustCompile(`^(\d{20})\.jsonl\.gz$`)
	draftPattern = regexp.MustCompile(`^\.\d{20}\.draft$`)
)

// format is the version of the state file's format.
const format = 1

// state is the content of the state file.
type state struct {
	Format    int       `json:"format"`
	Selection Selection `json:"selection"`
	Position
	// File is the newest committed file, or zero if there is none.
	// Invariant: File.LastEvent <= Position.ID, so the next file gets another name.
	File File `json:"file,omitzero"`
}

// directory has the steps that change an export's directory. Each is on disk when it returns.
type directory struct{ fileSystem }

// load returns the recorded state, or nil before the first run. It changes nothing.
func (d directory) load() (*state, error) {
	text, err := d.ReadFile(stateName)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, d.checkFiles(File{})
	}
	if err != nil {
		return nil, err
	}
	var s state
	err = json.Unmarshal(text, &s)
	switch {
	case s.Format > format:
		return nil, fmt.Errorf("%s has format %d; use the version of oncelog that wrote it", stateName, s.Format)
	case err != nil || s.Format != format || s.Log == "" || s.ID < s.File.LastEvent:
		return nil, fmt.Errorf("%s is corrupted; %s", stateName, startAgain)
	}
	return &s, d.checkFiles(s.File)
}

const startAgain = "to continue, export to a new directory, with --after and the id of the last exported event"

// checkFiles returns an error if the directory has a file that comes after the newest one in the state.
// The run would export its events again.
func (d directory) checkFiles(newest File) error {
	names, err := d.Names()
	for _, name := range names {
		if digits := filePattern.FindStringSubmatch(name); digits != nil {
			if first, _ := strconv.ParseUint(digits[1], 10, 64); first > newest.First {
				return fmt.Errorf("the directory has the file %s, but %s is missing or older than that file; %s",
					name, stateName, startAgain)
			}
		}
	}
	return err
}

// recover completes what a run left when it crashed or failed. It reports whether that made the committed
// file appear.
func (d directory) recover(committed File) (renamed bool, err error) {
	// A run that was killed may have saved the state without syncing it. A power failure must not take the
	// state back after its file has appeared.
	if err := d.Sync(); err != nil {
		return false, err
	}
	names, err := d.Names()
	for _, name := range names {
		switch {
		case err != nil:
		case name == draftName(committed.First):
			renamed, err = true, d.reveal(committed)
		case draftPattern.MatchString(name), name == newStateName:
			err = d.Remove(name)
		}
	}
	return renamed, err
}

// save replaces the state file. After a crash or an error, it has either the old or the new state.
func (d directory) save(s *state) error {
	text, err := json.MarshalIndent(s, "", "  ")
	if err != nil {
		return err
	}
	f, err := d.Create(newStateName)
	if err != nil {
		return err
	}
	_, err = f.Write(append(text, '\n'))
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	return d.rename(newStateName, stateName)
}

// reveal makes a committed file appear.
func (d directory) reveal(f File) error { return d.rename(draftName(f.First), fileName(f.First)) }

func (d directory) rename(from, to string) error {
	if err := d.Rename(from, to); err != nil {
		return err
	}
	return d.Sync()
}
