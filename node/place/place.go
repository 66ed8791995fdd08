// Package place defines where a cluster keeps its backups: in a [Directory], in a bucket (package s3), or
// in any other storage that implements [Place]. Pass one in the field BackupTo of a node's configuration.
package place

import (
	"context"
	"io"
	"time"
)

// Place stores files that never change. A name is a relative path with slashes. The methods must be safe for
// concurrent use, and their errors must not contain secrets, because the cluster's status shows them.
type Place interface {
	// Put stores the size bytes of content. The file must appear whole or not at all, and be durable when
	// Put returns. It may replace a file with the same name.
	Put(ctx context.Context, name string, content io.Reader, size int64) error
	// Get opens a file, and Stat describes it. If the place works but has no such file, the error is an
	// fs.ErrNotExist. If the reader is an io.Seeker, an interrupted download resumes where it stopped.
	Get(ctx context.Context, name string) (io.ReadCloser, error)
	Stat(ctx context.Context, name string) (File, error)
	// List calls visit for each file below a folder, at any depth and in any order. The folder "" is the
	// whole place. A folder that doesn't exist is empty.
	List(ctx context.Context, folder string, visit func(File)) error
	// Delete removes a file, if it exists.
	Delete(ctx context.Context, name string) error
	// AbortUploads removes what interrupted calls of Put have left below a folder, if it's from before a
	// given time.
	AbortUploads(ctx context.Context, folder string, before time.Time) error
	// String identifies the place, in the same way on all nodes.
	String() string
}

// File describes a stored file.
type File struct {
	Name string
	Size int64
	// Stored is when the file was written, by the place's clock.
	Stored time.Time
}
