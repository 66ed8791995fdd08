package export

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"
	"syscall"
)

// These are the versions of the state file. Parquet has its own, so that releases that only write JSON lines
// refuse to continue such an export.
const (
	jsonLinesVersion = 1
	parquetVersion   = 2
)

// state is the content of the state file.
type state struct {
	Version   int       `json:"format"`
	Selection Selection `json:"selection"`
	Position
	// File is the newest committed file, or zero if there is none.
	// Invariant: File.LastEvent <= Position.ID, so the next file gets another name.
	File File `json:"file,omitzero"`
	// Earlier has the logs that the export followed before a restore, each with the last position that it shares with
	// Log.
	Earlier []Position `json:"earlier,omitempty"`
	// Place is the last [Options.Place] that wasn't empty.
	Place string `json:"place,omitempty"`
}

func (s *state) format() Format {
	if s.Version == parquetVersion {
		return Parquet{}
	}
	return JSONLines{}
}

func (s *state) hasFile() bool { return s.File.First > 0 }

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

// allNames returns the names at the top and in the folders of days.
func (d directory) allNames() ([]string, error) {
	atTop, err := d.Names(top)
	if err != nil {
		return nil, err
	}
	all := slices.Clone(atTop)
	for _, folder := range atTop {
		if !strings.HasPrefix(folder, folderPrefix) {
			continue
		}
		// Another program may have just moved the folder away, or packed it into a file with a similar name.
		names, err := d.Names(folder)
		if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.ENOTDIR) {
			return nil, err
		}
		for _, name := range names {
			all = append(all, path.Join(folder, name))
		}
	}
	return all, nil
}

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
	case s.Version > parquetVersion:
		return nil, fmt.Errorf("%s has format %d; use the version of oncelog that wrote it", stateName, s.Version)
	case err != nil || s.Version < jsonLinesVersion || s.Log == "" || s.ID < s.File.LastEvent:
		return nil, errCorrupted
	}
	return &s, nil
}

// recover completes what a run left when it crashed or failed. It reports whether that made the committed
// file appear.
func (d directory) recover(committed File) (renamed bool, err error) {
	// A run that was killed may have saved the state without syncing it. A power failure must not take the
	// state back after its file has appeared.
	if err := d.syncName(committed.Name); err != nil {
		return false, err
	}
	names, err := d.Names(top)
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
func (d directory) reveal(f File) error {
	if folder := path.Dir(f.Name); folder != top {
		if err := d.MkdirAll(folder, 0o777); err != nil {
			return err
		}
		if err := d.Sync(top); err != nil {
			return err
		}
	}
	return d.rename(draftName(f.First), f.Name)
}

func (d directory) rename(from, to string) error {
	if err := d.Rename(from, to); err != nil {
		return err
	}
	return d.syncName(to)
}

// syncName writes a renamed file's name to disk. Its folder comes first, because a power failure would lose
// the file if only the removal of its old name had reached the disk.
func (d directory) syncName(name string) error {
	if folder := path.Dir(name); folder != top {
		// The folder may not exist yet, or may have been moved away.
		if err := d.Sync(folder); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return d.Sync(top)
}
