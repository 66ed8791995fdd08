package store

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// OpenArchive opens a checkpoint whose stream was saved in a file. The stream is in r, between the
// offsets from and to. OpenArchive reads the complete stream and then the whole database, and verifies
// everything that [Store.Receive] verifies. It writes nothing to disk. If the stream is corrupted or
// incomplete, it returns an [oncelog.ErrCorrupt] that names the place. If a newer version wrote the stream,
// it returns an [ErrFormat]. Close r after the checkpoint. It ends with ctx, and reports its progress (see
// [OnProgress]).
func OpenArchive(ctx context.Context, r io.ReaderAt, from, to int64, o Options) (_ *Checkpoint, err error) {
	if o, err = o.withDefaults(); err != nil {
		return nil, err
	}
	fs := &streamFS{FS: vfs.NewMem(), stream: r, files: make(map[string]savedFile)}
	if err := fs.index(ctx, from, to); err != nil {
		return nil, err
	}
	o.FS = fs
	c := &Checkpoint{fs: fs, dir: streamDir, copies: new(copies)}
	if err := c.listFiles(); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	if err := c.open(newStore(streamDir, o)); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	if _, err := verifyFiles(ctx, fs, c.dir, c.db, false); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

// VerifyStream only verifies the checksums of a checkpoint's stream, in one pass and without a disk. Its errors are
// those of [OpenArchive].
func VerifyStream(r io.Reader) error {
	files, left, err := readHeader(r)
	if err != nil {
		return fmt.Errorf("header of the snapshot: %w", err)
	}
	return readFiles(r, files, left, func(_ streamedFile, body io.Reader) error {
		_, err := io.Copy(io.Discard, body)
		return err
	})
}

// streamDir is the directory that contains the files of a streamFS.
const streamDir = "/archive"

// streamFS is a file system with the files of a stream. Pebble reads their content directly from the
// stream, so verifying a backup doesn't need room for a second copy. The in-memory file system has
// an empty file for each of them, and the files that Pebble creates, such as its lock.
type streamFS struct {
	vfs.FS
	stream io.ReaderAt
	// files contains the files by path.
	files map[string]savedFile
}

// savedFile is a file in a saved stream. Its content begins at the offset at.
type savedFile struct{ at, size int64 }

// index reads the whole stream, verifies its checksums, and records where the files are.
func (s *streamFS) index(ctx context.Context, from, to int64) error {
	if err := s.MkdirAll(streamDir, 0o700); err != nil {
		return err
	}
	r := &offsetReader{r: bufio.NewReaderSize(io.NewSectionReader(s.stream, from, to-from), 1<<20), at: from}
	files, left, err := readHeader(r)
	if err != nil {
		return fmt.Errorf("before byte %d: header of the snapshot: %w", r.at, err)
	}
	err = readFiles(r, files, left, func(f streamedFile, body io.Reader) error {
		if err := ReportProgress(ctx, "verifying the checksums", uint64(r.at-from), uint64(to-from)); err != nil {
			return err
		}
		path := s.PathJoin(streamDir, f.name)
		s.files[path] = savedFile{r.at, f.size}
		_, err := io.Copy(io.Discard, body)
		return errors.Join(err, writeFile(s.FS, path, strings.NewReader("")))
	})
	if err != nil {
		return fmt.Errorf("before byte %d: %w", r.at, err)
	}
	return nil
}

// offsetReader keeps track of the offset of the next byte.
type offsetReader struct {
	r  io.Reader
	at int64
}

func (o *offsetReader) Read(p []byte) (int, error) {
	n, err := o.r.Read(p)
	o.at += int64(n)
	return n, err
}

// Open implements [vfs.FS].
func (s *streamFS) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	file, err := s.FS.Open(name, options...)
	if f, ok := s.files[name]; ok && err == nil {
		return openSavedFile{file, io.NewSectionReader(s.stream, f.at, f.size)}, nil
	}
	return file, err
}

// Stat implements [vfs.FS].
func (s *streamFS) Stat(name string) (vfs.FileInfo, error) {
	info, err := s.FS.Stat(name)
	if f, ok := s.files[name]; ok && err == nil {
		return savedFileInfo{info, f.size}, nil
	}
	return info, err
}

// Unwrap implements [vfs.FS].
func (s *streamFS) Unwrap() vfs.FS { return s.FS }

// openSavedFile is an open file of a saved stream: an empty file with other content.
type openSavedFile struct {
	vfs.File
	content *io.SectionReader
}

func (f openSavedFile) Read(p []byte) (int, error)             { return f.content.Read(p) }
func (f openSavedFile) ReadAt(p []byte, at int64) (int, error) { return f.content.ReadAt(p, at) }
func (f openSavedFile) Stat() (vfs.FileInfo, error) {
	info, err := f.File.Stat()
	return savedFileInfo{info, f.content.Size()}, err
}

// savedFileInfo describes a file of a saved stream.
type savedFileInfo struct {
	vfs.FileInfo
	size int64
}

func (i savedFileInfo) Size() int64 { return i.size }
