package store

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/durable"
)

// current is the content of the file CURRENT, which names the live generation. The file looks like
// this:
//
//	gen-000002
//	durable 1042 3
//	crc32c 9a3b5c7d
//
// durable is the newest position (index, term) that Flush has returned. The Raft log may have been
// truncated up to there, so Open rejects a generation that contains less. This check is necessary
// because Pebble reads a corrupted manifest up to the damage, and then opens an older state without
// an error.
type current struct {
	generation uint64
	durable    RaftPosition
}

func (p current) encode() string {
	text := fmt.Sprintf("%s\ndurable %d %d\n", generationName(p.generation), p.durable.Index, p.durable.Term)
	return text + fmt.Sprintf("crc32c %08x\n", Checksum([]byte(text)))
}

// decodeCurrent accepts exactly what encode returns.
func decodeCurrent(text string) (current, error) {
	var p current
	_, err := fmt.Sscanf(text, generationPrefix+"%d\ndurable %d %d\n", &p.generation, &p.durable.Index, &p.durable.Term)
	// Encoding again verifies the checksum, and rejects what Sscanf tolerates, such as trailing text.
	if err != nil || p.encode() != text {
		return current{}, fmt.Errorf("%w: %.80q", oncelog.ErrCorrupt, text)
	}
	return p, nil
}

// readCurrent reads CURRENT. found is false if the file doesn't exist.
func readCurrent(vs vfs.FS, dir string) (p current, found bool, err error) {
	path := vs.PathJoin(dir, currentName)
	f, err := vs.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return current{}, false, nil
	}
	if err != nil {
		return current{}, false, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	text, err := io.ReadAll(io.LimitReader(f, 1<<10))
	if err != nil {
		return current{}, false, err
	}
	if p, err = decodeCurrent(string(text)); err != nil {
		return current{}, false, fmt.Errorf("%s: %w", path, err)
	}
	return p, true, nil
}

// writeCurrent replaces CURRENT atomically: after a crash, the file has either the old or the new
// content.
func writeCurrent(vs vfs.FS, dir string, p current) error {
	temp := vs.PathJoin(dir, currentTemp)
	if err := writeFile(vs, temp, strings.NewReader(p.encode())); err != nil {
		return err
	}
	if err := vs.Rename(temp, vs.PathJoin(dir, currentName)); err != nil {
		return err
	}
	// Until the directory is synced, a power loss can undo the rename.
	return durable.Sync(vs.OpenDir(dir))
}
