//go:build !linux

package fieldindex

import "github.com/cockroachdb/pebble/v2/vfs"

// Only Linux maps the files. Elsewhere, each read is a system call.

func mapFile(vfs.File, int) []byte { return nil }
func unmapFile([]byte)             {}
func findCachedPages(_, _ []byte)  {}
