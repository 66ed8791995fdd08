package rig

import (
	"fmt"
	"path/filepath"

	"github.com/oncelog/oncelog/cluster"
)

// IndexDir returns the directory with a node's index and columns.
func IndexDir(n *cluster.Node) string { return filepath.Join(n.Dir(), "store", "index") }

// FileCovering returns the path of the file in [IndexDir] that covers a position, or "".
func FileCovering(n *cluster.Node, position uint64) string {
	paths, _ := filepath.Glob(filepath.Join(IndexDir(n), "*.index")) // It only fails for a malformed pattern.
	for _, path := range paths {
		var first, last uint64
		_, err := fmt.Sscanf(filepath.Base(path), "%d-%d.index", &first, &last)
		if err == nil && first <= position && position <= last {
			return path
		}
	}
	return ""
}

// HasInColumns reports whether a text is in one of a node's columns. An index only has hashes.
func HasInColumns(n *cluster.Node, text string) bool {
	found, _ := Grep(IndexDir(n), text) // A file that can't be read proves nothing.
	return len(found) > 0
}
