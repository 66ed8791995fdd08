package catchup

import (
	"encoding/json"
	"maps"
	"os"
	"path/filepath"

	"github.com/google/uuid"
)

// absentFile remembers the progress of absent members through a restart. It maps their ids to a [progress],
// and only exists while there are any. It's a hint, so it isn't synced, and is ignored if it's unreadable.
const absentFile = "absent.json"

func loadAbsent(dir string) (absent map[uuid.UUID]progress) {
	text, err := os.ReadFile(filepath.Join(dir, absentFile))
	if err != nil {
		return nil
	}
	if err := json.Unmarshal(text, &absent); err != nil {
		return nil
	}
	return absent
}

// saveAbsent updates the file if a member has left or returned. Only Run's goroutine may call it.
func (t *Tracker) saveAbsent() {
	absent := make(map[uuid.UUID]progress)
	for id, m := range t.members {
		if m.isAbsent && !m.isGuess {
			absent[id] = m.progress
		}
	}
	if maps.Equal(absent, t.saved) {
		return
	}
	t.saved = absent
	if err := writeAbsent(filepath.Join(t.Dir, absentFile), absent); err != nil {
		t.Logger.Warn("the progress of absent members couldn't be saved", "error", err)
	}
}

func writeAbsent(path string, absent map[uuid.UUID]progress) error {
	if len(absent) == 0 {
		return os.RemoveAll(path)
	}
	text, err := json.Marshal(absent)
	if err != nil {
		return err
	}
	return os.WriteFile(path, text, 0o600)
}
