package archive

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"strings"

	"github.com/oncelog/oncelog/internal/shellwords"
	"github.com/oncelog/oncelog/node/place"
)

// marker is an empty file that identifies the directory that the cluster has used before.
const marker = "oncelog-backups"

// checkMarker keeps a node from writing to its own disk because a mount is gone or isn't shared. The leader
// creates the marker when the cluster first uses the directory.
func (c *Copier) checkMarker(ctx context.Context) error {
	dir, isDirectory := c.config.Place.(place.Directory)
	if !isDirectory {
		return nil
	}
	wasUsed := c.state.progress().Folder != "" // before the look, because the leader may create the marker after it
	_, err := c.place.Stat(ctx, marker)
	switch {
	case !errors.Is(err, fs.ErrNotExist):
		return err
	case wasUsed:
		return markerMissingIn(dir)
	case c.writer == nil:
		return nil
	}
	return c.place.Put(ctx, marker, strings.NewReader(""), 0)
}

// putIfMarked is [place.Place.Put], but repeats the check for the marker. A mount can vanish at any time during a round.
func putIfMarked(ctx context.Context, p place.Place, name string, content io.Reader, size int64) error {
	dir, isDirectory := p.(place.Directory)
	if !isDirectory || name == marker {
		return p.Put(ctx, name, content, size)
	}
	err := dir.PutNextTo(marker, name, content, size)
	if errors.Is(err, place.ErrUnmarked) {
		return markerMissingIn(dir)
	}
	return err
}

// confirmMounted repeats the check for the marker after a read. If a mount has just vanished, its files seem lost.
func (w *writer) confirmMounted(ctx context.Context) error {
	dir, isDirectory := w.Place.(place.Directory)
	if !isDirectory {
		return nil
	}
	_, err := w.place.Stat(ctx, marker)
	if errors.Is(err, fs.ErrNotExist) {
		return markerMissingIn(dir)
	}
	return err
}

func markerMissingIn(dir place.Directory) error {
	return fmt.Errorf("the file %s is missing, so the directory isn't mounted, isn't shared by all nodes, or "+
		"was emptied; if it's the right directory, run: touch %s",
		marker, shellwords.Quote(filepath.Join(dir.String(), marker)))
}
