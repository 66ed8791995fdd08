package archive

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"

	"github.com/oncelog/oncelog/node/place"
	"github.com/oncelog/oncelog/node/shellwords"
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
		return fmt.Errorf("the file %s is missing, so the directory isn't mounted, isn't shared by all nodes, or "+
			"was emptied; if it's the right directory, run: touch %s",
			marker, shellwords.Quote(filepath.Join(dir.String(), marker)))
	case c.writer == nil:
		return nil
	}
	return c.place.Put(ctx, marker, strings.NewReader(""), 0)
}
