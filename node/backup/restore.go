package backup

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"reflect"

	"github.com/google/uuid"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// File is an open backup that [Open] has verified.
type File struct {
	Info
	// Size is the size of the whole file in bytes.
	Size int64

	file *os.File
	// content reads the file, until the context passed to Open ends.
	content readerUntil
	// begin is the offset of the checkpoint's stream.
	begin int64
}

// Open opens a backup and verifies it: it reads the whole file, checks all checksums, events and
// indexes, and recomputes the digest. Errors name the file and the problem. The error is an
// [oncelog.ErrCorrupt] if the file is corrupted, truncated or not a backup, and an [ErrVersion] if
// a later version of the program created it. After ctx has ended, the backup can't be read anymore.
// Open and [File.Restore] report the progress of verifying through ctx (see [store.OnProgress]).
func Open(ctx context.Context, path string) (*File, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("backup: %w", err)
	}
	f := &File{file: file, content: readerUntil{file, ctx}}
	if err := f.prove(ctx); err != nil {
		return nil, errors.Join(fmt.Errorf("backup %s: %w", path, err), file.Close())
	}
	return f, nil
}

// Close closes the file.
func (f *File) Close() error { return f.file.Close() }

// readerUntil returns an error once ctx has ended, because reading a backup can take a long time.
type readerUntil struct {
	io.ReaderAt
	ctx context.Context
}

// ReadAt implements [io.ReaderAt].
func (r readerUntil) ReadAt(p []byte, offset int64) (int, error) {
	if r.ctx.Err() != nil {
		return 0, context.Cause(r.ctx)
	}
	return r.ReaderAt.ReadAt(p, offset)
}

func (f *File) prove(ctx context.Context) error {
	info, err := f.file.Stat()
	if err != nil {
		return err
	}
	f.Size = info.Size()
	if f.Info, f.begin, err = readHeader(bufio.NewReader(f.file)); err != nil {
		return fmt.Errorf("header: %w", err)
	}
	checkpoint, err := store.OpenArchive(ctx, f.content, f.begin, f.Size, store.Options{})
	if err != nil {
		return err
	}
	copied, err := raftfsm.ReadCopy(checkpoint)
	if err := errors.Join(err, checkpoint.Close()); err != nil {
		return err
	}
	content := describe(&copied, f.Info)
	f.Retention = content.Retention
	if !reflect.DeepEqual(content, f.Info) {
		return fmt.Errorf("%w: the content is log entry %d with the digest %s; the header says %d and %s",
			oncelog.ErrCorrupt, content.LogIndex, content.Digest, f.LogIndex, f.Digest)
	}
	return nil
}

// Restore creates a new cluster from the backup and returns the cluster's id. The cluster's only
// member is a node with the given name and the data directory dir. The directory must be empty or
// not exist; otherwise the error is a datadir.ErrNotEmpty. After an error, Restore removes
// everything it has written. After a crash, dir may contain incomplete data, but no node starts in
// it, and the restore can be repeated.
//
// The node and the cluster get new ids, so that no node of the old cluster can join the new one.
// The new log continues after the backup's last entry.
func (f *File) Restore(dir, name string) (cluster uuid.UUID, err error) {
	return CreateNode(dir, name, "", func(s *store.Store) error {
		_, err := Load(f.content.ctx, s, io.NewSectionReader(f.content, 0, f.Size))
		return err
	})
}

// VerifyStream only verifies the checksums of the backup that r returns. Its errors are those of [Open].
func VerifyStream(r io.Reader) error {
	if _, _, err := readHeader(r); err != nil {
		return fmt.Errorf("header: %w", err)
	}
	return store.VerifyStream(r)
}
