package export

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"slices"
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

// finishedFiles returns the first positions of the finished files among names, in order.
func finishedFiles(names []string) (firsts []uint64) {
	for _, name := range names {
		if digits := filePattern.FindStringSubmatch(name); digits != nil {
			first, _ := strconv.ParseUint(digits[1], 10, 64)
			firsts = append(firsts, first)
		}
	}
	slices.Sort(firsts)
	return firsts
}

// newestOf returns the last result of finishedFiles, or 0.
func newestOf(firsts []uint64) uint64 {
	if len(firsts) == 0 {
		return 0
	}
	return firsts[len(firsts)-1]
}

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
	// Earlier has the logs that the export followed before a restore, each with the last position that it
	// shares with Log. Version 0.3.0 drops the field, and then needs a person's help after a second restore.
	Earlier []Position `json:"earlier,omitempty"`
	// Place is the last [Options.Place] that wasn't empty.
	Place string `json:"place,omitempty"`
}

// nextFile returns the first position of the next file.
func (s *state) nextFile() uint64 {
	// In an export of all events, each name follows from the previous file, even if the events in between were
	// erased. So it's the same on any machine, and a missing file has a known name.
	if s.Selection.isAll() {
		return s.File.LastEvent + 1
	}
	return s.ID + 1
}

// directory has the steps that change an export's directory. Each is on disk when it returns.
type directory struct{ fileSystem }

// load returns the recorded state, or nil before the first run. It changes nothing.
func (d directory) load() (*state, error) {
	text, err := d.ReadFile(stateName)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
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
		return nil, errCorrupted
	}
	return &s, nil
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
	if err != nil {
		return false, err
	}
	for _, name := range names {
		switch {
		case name == draftName(committed.First):
			renamed = true
			err = d.reveal(committed)
		case draftPattern.MatchString(name), name == newStateName:
			err = d.Remove(name)
		}
		if err != nil {
			return renamed, err
		}
	}
	return renamed, nil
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
